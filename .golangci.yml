# For editors and `make lint-sarif`. `make lint` runs the same checks with e2e/tools/lint, so change both together.
# Both targets count errcheck and lll only on new lines (see e2e/newcode).
version: "2"
run:
  build-tags: [e2e, lab, soak, planted] # every tier has to compile
  relative-path-mode: gomod
  allow-serial-runners: true
linters:
  default: none
  enable: [govet, staticcheck, unused, errcheck, lll]
  settings:
    staticcheck:
      # The defaults of the staticcheck command.
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
    errcheck:
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
    lll:
      line-length: 140
  exclusions:
    rules:
      # problems.add has already recorded the error that it returns. Allow and Do may continue that call on the next line.
      - linters: [errcheck]
        path: ^api/[^/]+\.go$
        source: ^\s*(p\.add|Allow|Do)\(
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
