# shellcheck shell=bash
# The tools for packages, images, Compose and Helm, and the lints of deploy/. Sourced by setup, package and lint.

# shellcheck source=scripts/lib/packages.sh
source "$(dirname "${BASH_SOURCE[0]}")/packages.sh"

readonly CHART=deploy/helm/primacy
PATH=$PATH:$(package_home tools deploy)/bin:$(package_home tools kubernetes)/bin

fetch_deploy_tools() {
    fetch_tools deploy kubernetes-helm=4.2.0 docker-compose=5.5.1 shellcheck=0.11.0
}

fetch_kubernetes() {
    fetch_tools kubernetes kubernetes-{server,node,client}=1.34.3 etcd coredns
}

# copy_program PROGRAM ROOT [PATH]: copies a program and its libraries into the root of an image.
copy_program() {
    local libraries library searched
    install -D "$1" "$2${3:-$1}"
    libraries=$(ldd "$1" | grep -o '/[^ ]*')
    searched=$2$(dirname "$(grep '/libc\.so' <<<"$libraries")")
    for library in $libraries; do
        install -D "$library" "$2$(realpath -s "$library")"
    done
    # An image has no ld.so.cache, so it finds a library of another directory only by a link beside the C library.
    for library in $libraries; do
        [[ -e $searched/${library##*/} ]] || ln -sf "$(realpath -s "$library")" "$searched"
    done
}

# build_image CONTEXT ARCHIVE NAME: builds an archive for `docker load`. Starts no container, and keeps no storage.
build_image() {
    local storage status=0
    storage=$(mktemp -d)
    buildah --root "$storage/root" --runroot "$storage/run" --storage-driver vfs build --quiet --isolation chroot \
        --pull=false --network host --tag "docker-archive:$2:$3" "$1" >/dev/null || status=$?
    rm -rf "$storage"
    return "$status"
}

# lint_deploy: runs all lints, also after one has failed. False on any finding.
lint_deploy() {
    local status=0 values scratch version
    scratch=$(mktemp -d) || return 1
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
    shellcheck -x .ci/run scripts/{bench,chaos,demo,lint,package,setup,test} scripts/lib/* deploy/package/{after,before}-* deploy/compose/*.sh \
        crates/cli/src/command/init/setup.sh "$CHART"/files/*.sh tests/deploy/{run,sandbox,kubernetes} || status=1
    docker-compose --file deploy/compose/compose.yaml --profile kafka config --quiet || status=1
    if ! grep -q "^appVersion: $version$" "$CHART/Chart.yaml" || ! grep -q "primacy:$version}" deploy/compose/compose.yaml; then
        warn "the chart and the Compose file must name the version $version"
        status=1
    fi
    cp -rL "$CHART" "$scratch/chart"
    for values in "$CHART/values.yaml" tests/deploy/values/*.yaml; do
        helm lint --quiet --strict "$scratch/chart" --values "$values" --set existingSecret=own || status=1
        helm template primacy "$scratch/chart" --values "$values" --set existingSecret=own >/dev/null || status=1
    done
    python3 tests/deploy/render.py || status=1
    sed "s|=primacy |=$(type -P true) |" deploy/systemd/primacy.service >"$scratch/primacy.service"
    systemd-analyze verify --man=false "$scratch/primacy.service" >"$scratch/findings" 2>&1 || status=1
    ! grep primacy.service "$scratch/findings" || status=1
    systemd-analyze security --offline=true --threshold=29 "$scratch/primacy.service" | tail -n 1 || status=1
    rm -rf "$scratch"
    return "$status"
} >&2
