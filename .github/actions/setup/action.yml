name: Set up
description: Install Go and micromamba. Each make target installs the rest.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
      with: { go-version: 1.27.x, check-latest: true, cache: false }
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with: { init-shell: none }
