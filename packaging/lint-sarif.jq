# Keeps the SARIF results that e2e/newcode printed. $counted holds its output.
.runs[].results |= map(select(
  .locations[0].physicalLocation as $at
  | "\($at.artifactLocation.uri):\($at.region.startLine): \(.message.text) (\(.ruleId))"
  | inside($counted)
))
