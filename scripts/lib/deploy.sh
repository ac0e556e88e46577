# shellcheck shell=bash
# The tools for packages, images, Compose and Helm, and the lints of deploy/. Sourced by setup, package and test.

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
    local library
    install -D "$1" "$2${3:-$1}"
    for library in $(ldd "$1" | grep -o '/[^ ]*'); do
        install -D "$library" "$2$(realpath -s "$library")"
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

# lint_local_reads CHART: whether the gates get their keys, and the Service keeps a client at one gate where it must.
lint_local_reads() {
    local line rendered values=tests/deploy/values/local-reads.yaml
    rendered=$(helm template primacy "$1" --values "$values") || return 1
    for line in 'reads  = "session"' 'stale_max = "2s"' 'reads  = "eventual"' 'sessionAffinity: ClientIP' PreferClose; do
        grep -qF "$line" <<<"$rendered" || { warn "the chart lacks $line with $values" && return 1; }
    done
    rendered=$(helm template primacy "$1") || return 1
    if grep -q sessionAffinity <<<"$rendered" ||
        helm template primacy "$1" --values "$values" --set service.type=LoadBalancer &>/dev/null; then
        warn "the chart must keep clients at one gate only for session reads, and refuse a Service that cannot"
        return 1
    fi
}

# lint_new_keys CHART: whether a new installation gets the keys of 0.5.0, and an upgrade adds none of them.
lint_new_keys() {
    local installed upgraded
    installed=$(helm template primacy "$1") && upgraded=$(helm template primacy "$1" --is-upgrade) || return 1
    if [[ $installed != *'on_missed_messages = "close"'* || $upgraded == *on_missed_messages* ]]; then
        warn "the chart must write on_missed_messages in a new installation, and not add it in an upgrade"
        return 1
    fi
    if [[ $installed != *'users = "copy"'* || $upgraded == *'users = '* ]]; then
        warn "the chart must write users in a new installation, and not add it in an upgrade"
        return 1
    fi
}

# lint_deploy: runs all lints, also after one has failed. False on any finding.
lint_deploy() {
    local status=0 values scratch version
    scratch=$(mktemp -d) || return 1
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
    shellcheck -x scripts/{package,test,lib/{deploy.sh,run-tests,selection.sh}} deploy/package/{after,before}-* deploy/compose/*.sh \
        crates/cli/src/command/init/setup.sh tests/deploy/{run,sandbox,kubernetes} || status=1
    docker-compose --file deploy/compose/compose.yaml --profile kafka config --quiet || status=1
    if ! grep -q "^appVersion: $version$" "$CHART/Chart.yaml" || ! grep -q "primacy:$version}" deploy/compose/compose.yaml; then
        warn "the chart and the Compose file must name the version $version"
        status=1
    fi
    cp -rL "$CHART" "$scratch/chart"
    for values in "$CHART/values.yaml" tests/deploy/values/*.yaml; do
        helm lint --quiet --strict "$scratch/chart" --values "$values" || status=1
        helm template primacy "$scratch/chart" --values "$values" >/dev/null || status=1
    done
    lint_local_reads "$scratch/chart" || status=1
    lint_new_keys "$scratch/chart" || status=1
    sed "s|=primacy |=$PRIMACY_BINARY |" deploy/systemd/primacy.service >"$scratch/primacy.service"
    ! systemd-analyze verify --man=false "$scratch/primacy.service" 2>&1 | grep primacy.service || status=1
    systemd-analyze security --offline=true --threshold=29 "$scratch/primacy.service" | tail -n 1 || status=1
    rm -rf "$scratch"
    return "$status"
} >&2
