# Not yet run on GitHub; see docs/releasing.md.
name: Test
on:
  push: { branches: [main] }
  pull_request:
  schedule: [{ cron: "17 2 * * 1" }]
  workflow_dispatch:
    inputs:
      target:
        description: Make target
        type: choice
        options: [test, check, race, e2e, lab-libvirt, lab-storage, lab-guests, lab-lifecycle, lab-failover, lab-san, lab-nfs, lab-encryption, lab-hosts, lab-updates, lab-networks, lab-kernel,
          lab-kvm, lab-xen, lab-xen-adapter, lab-apps, lab-installer, coverage, bench-compare, mutation, prove, soak, fuzz]
permissions: { contents: read }
jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target: >-
          ${{ fromJSON(inputs.target && format('["{0}"]', inputs.target)
          || github.event_name == 'schedule'
          && '["race", "e2e", "lab-libvirt", "lab-storage", "lab-guests", "lab-lifecycle", "lab-failover", "lab-san", "lab-nfs", "lab-encryption", "lab-hosts", "lab-updates", "lab-networks", "lab-kernel",
          "lab-kvm", "lab-xen", "lab-xen-adapter", "lab-apps", "lab-installer", "coverage", "bench-compare"]' || '["test", "check"]') }}
    runs-on: ubuntu-24.04
    # The tests need Debian, and root for namespaces and guests.
    container: { image: "buildpack-deps:bookworm", options: --privileged --init }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: git config --global --add safe.directory "$PWD" && make "$TARGET" FRESH=1
        env: { TARGET: "${{ matrix.target }}" }
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.target }}
          path: |
            build/reports
            build/test
