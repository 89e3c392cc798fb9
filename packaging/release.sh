#!/usr/bin/env bash
# release.sh LAST_RELEASE OS/ARCH...: builds the release of HEAD in build/release. make release runs it after make build and make manual.
set -euo pipefail
export LC_ALL=C
if [ -n "$(git status --porcelain)" ]; then
  echo "release: the work tree differs from the commit; commit or remove the files that git status lists" >&2
  exit 1
fi
last=$1
version=$(packaging/version.sh --release)
out=build/release
prefix=$out/debvisor_${version//\~/-} # GitHub renames downloads that contain a tilde
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$out" build/apt
mkdir -p "$out"

# sbom REVISION omits the time and the random IDs, so that its output is reproducible.
sbom() {
  local dir
  dir=$(mktemp -dp "$work")
  git archive "$1" go.mod go.sum api/panel/web/package-lock.json | tar -xC "$dir"
  if [ -n "$(git ls-tree "$1" packaging/manual)" ]; then # not in 1.2.0
    git archive "$1" packaging/manual/package-lock.json | tar -xC "$dir"
  fi
  # The libraries that the panel bundles are development dependencies to npm.
  SYFT_JAVASCRIPT_INCLUDE_DEV_DEPENDENCIES=true SYFT_GOLANG_USE_PACKAGES_LIB=false SYFT_GOLANG_SEARCH_LOCAL_MOD_CACHE_LICENSES=false \
    SYFT_FILE_METADATA_SELECTION=none SYFT_CHECK_FOR_APP_UPDATE=false \
    e2e/setup/tool.sh syft 1.44.0 scan "dir:$dir" --source-name debvisor --source-version "$version" --output cyclonedx-json |
    jq 'del(.serialNumber, .metadata.timestamp) | .metadata.component["bom-ref"] = "debvisor"'
}
components() { jq -r '[.components[].purl // empty] | unique[]'; }

sbom "$last" | components >"$work/old"
sbom HEAD | tee "$out/sbom.cdx.json" | components >"$work/new"
diff --unified=0 --label "$last" --label "$version" "$work/old" "$work/new" >"$out/sbom.diff" || [ $? = 1 ]
printf '# debvisor %s\n\nChanges since %s:\n\n' "$version" "$last" >"$out/NOTES.md"
git log --no-merges --reverse --abbrev=12 --format='- %s (%h)' "$last..HEAD" >>"$out/NOTES.md"

tar -C build --sort=name --mtime="@$(git log -1 --format=%ct)" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX -c manual |
  gzip -9n >"${prefix/debvisor_/debvisor-manual_}.tar.gz"

packages=()
for platform in "${@:2}"; do
  os=${platform%/*} arch=${platform#*/}
  binary=${prefix}_${os}_$arch$(GOOS=$os go env GOEXE)
  if [ "$os" = linux ]; then
    packaging/build.sh "$work" "$version" "$arch"
    mv "$work"/*.deb "${prefix}_$arch.deb"
    packages+=("${prefix}_$arch.deb")
    if [ "$arch" = amd64 ]; then
      e2e/setup/root.sh packaging/iso/build.sh "${prefix}_$arch.deb" "${prefix}_$arch.iso"
    fi
    dpkg-deb --extract "${prefix}_$arch.deb" "$work/$arch"
    mv "$work/$arch/usr/bin/debvisor" "$binary"
  else
    GOOS=$os GOARCH=$arch go build -ldflags "-s -w -X main.version=$version" -o "$binary" ./cmd/debvisor
  fi
  provider=$out/terraform-provider-${binary##*/}
  GOOS=$os GOARCH=$arch go build -ldflags "-s -w" -o "$provider" ./cmd/terraform-provider-debvisor
  GOOS=$os GOARCH=$arch go build -ldflags "-s -w" -o "${binary/debvisor_/debvisor-vsphere_}" ./cmd/debvisor-vsphere
done

(cd "$out" && sha256sum -- *) >"$work/SHA256SUMS"
jq --null-input --raw-input --arg repo "https://$(go list -m)" --arg commit "$(git rev-parse HEAD)" --arg last "$last" \
  --arg platforms "${*:2}" --arg node "$(e2e/setup/node.sh node --version)" --argjson go "$(go env -json GOVERSION GOFLAGS)" '{
  _type: "https://in-toto.io/Statement/v1",
  subject: [inputs | split("  ") | {name: .[1], digest: {sha256: .[0]}}],
  predicateType: "https://slsa.dev/provenance/v1",
  predicate: {
    buildDefinition: {
      buildType: "\($repo)/blob/\($commit)/docs/releasing.md",
      externalParameters: {PLATFORMS: $platforms, LAST_RELEASE: $last},
      internalParameters: ($go + {node: $node}),
      resolvedDependencies: [{uri: "git+\($repo)", digest: {gitCommit: $commit}}]
    },
    runDetails: {builder: {id: "\($repo)/blob/\($commit)/packaging/release.sh"}}
  }
}' "$work/SHA256SUMS" >"$out/provenance.json"

if [ -n "${GPG_KEY:-}" ] && [ ${#packages[@]} -gt 0 ]; then
  packaging/apt-repository.sh build/apt "$GPG_KEY" "${packages[@]}"
fi

cd "$out"
sha256sum provenance.json | cat "$work/SHA256SUMS" - | tee SHA256SUMS
if [ -n "${GPG_KEY:-}" ]; then
  gpg --batch --local-user "$GPG_KEY" --armor --detach-sign SHA256SUMS
  gpg --batch --verify SHA256SUMS.asc SHA256SUMS
else
  echo "release: $out is not signed, and there is no apt repository; for both, run make release GPG_KEY=ID" >&2
fi
