#!/bin/sh
# Fails if a rendering without a cluster would change what the release has, although no value asks for that.
# Runs in the directory of the release's ConfigMap. The arguments are its new entries `fixed` and `tls.servers`, and
# KEY=WORD for each assumption. WORD may be several, such as auto,none. NEEDED has patterns for the files of Secrets.
# PREVIOUS is `fixed` with the value previousSites.
set -fu
[ -f groups.toml ] || exit 0

if [ ! -f peers.toml ]; then
    echo "This release has a chart before 0.6.0. First upgrade it with the chart 0.6.0"
    exit 1
fi

# in_force KEY: the word that the release has chosen.
in_force() {
    while read -r name word; do
        word=${word#\"}
        [ "$name" != "$1:" ] || echo "${word%\"}"
    done <chosen
}

status=0
read -r were <fixed
if [ "$were" != "$1" ] && [ "$were" != "${PREVIOUS:-}" ]; then
    echo "clusterName, redis.group and localSite cannot change. To change sites, set previousSites to the list in $were"
    status=1
fi
read -r before <tls.servers
case $before-$2 in none-require | require-none)
    echo "The pods could not reach each other during this rollout. First roll out tls.servers=allow"
    status=1
    ;;
esac
shift 2
for assumed in "$@"; do
    key=${assumed%%=*} new=${assumed#*=}
    has=$(in_force "$key")
    case ,$new, in *",$has,"*) continue ;; esac
    echo "This rendering would change redis.$key to ${new%%,*}. Set that value, or keep what the release has: redis.$key=$has"
    status=1
done
set +f
for file in ${NEEDED:-}; do
    [ ! -e "$file" ] || continue
    echo "A Secret or its key is missing: ${file#/secrets/}. Correct the name, or create it first. If this sync creates it, set check.references=false"
    exit 1
done
exit "$status"
