# Not yet run on GitHub; see docs/releasing.md.
name: Release
on:
  push: { tags: ["v[0-9]*"] }
permissions: {}
jobs:
  release:
    runs-on: ubuntu-24.04
    environment: release
    permissions: { contents: write, id-token: write, attestations: write }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: make panel manual # npm runs before the signing key is on the disk
      - run: gpg --batch --import <<<"$PRIVATE_KEY"
        env: { PRIVATE_KEY: "${{ secrets.GPG_PRIVATE_KEY }}" }
      - run: make release GPG_KEY="${GPG_KEY:?}"
        env: { GPG_KEY: "${{ vars.GPG_KEY }}" }
      - run: sudo packaging/smoke-test.sh build/release/debvisor_*_amd64.deb # a failure leaves no attestation and no draft
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with: { subject-checksums: build/release/SHA256SUMS }
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file build/release/NOTES.md build/release/*
        env: { GH_TOKEN: "${{ github.token }}" }
