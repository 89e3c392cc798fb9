# Not yet run on GitHub. CodeQL, govulncheck and the image scan have not run anywhere; see docs/releasing.md.
name: Scan
on:
  push: { branches: [main] }
  pull_request:
  schedule: [{ cron: "47 2 * * 1" }]
permissions: { contents: read }
jobs:
  make:
    strategy:
      fail-fast: false
      matrix: { target: [lint-sarif, gosec, secrets, audit-actions, image-scan] }
    runs-on: ubuntu-24.04
    permissions: { contents: read, security-events: write }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/setup
      - if: matrix.target != 'audit-actions'
        run: make ${{ matrix.target }}
      - if: matrix.target == 'audit-actions'
        run: make audit-actions
        env: { GH_TOKEN: "${{ github.token }}" }
      - if: ${{ !cancelled() && hashFiles('build/reports/*.sarif') != '' }}
        uses: github/codeql-action/upload-sarif@8aad20d150bbac5944a9f9d289da16a4b0d87c1e # v4.36.2
        with: { sarif_file: build/reports, category: "${{ matrix.target }}" }
  codeql:
    runs-on: ubuntu-24.04
    permissions: { contents: read, security-events: write }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/setup
      - uses: github/codeql-action/init@8aad20d150bbac5944a9f9d289da16a4b0d87c1e # v4.36.2
        with: { languages: "go,javascript-typescript" }
      - run: go build ./cmd/...
      - uses: github/codeql-action/analyze@8aad20d150bbac5944a9f9d289da16a4b0d87c1e # v4.36.2
  govulncheck:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.9.0 ./...
