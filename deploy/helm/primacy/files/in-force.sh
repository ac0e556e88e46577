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

# in_force KEY: the word that the release has chosen, or nothing.
in_force() {
    [ "$1" != servers ] || echo "$before"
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
after=$2
shift 2
for assumed in "$@"; do
    key=${assumed%%=*} new=${assumed#*=}
    has=$(in_force "$key") value=redis.$key
    [ "$key" != servers ] || value=tls.servers after=$before
    case ,$new,, in *",$has,"*) continue ;; esac
    echo "This rendering would change $value to ${new%%,*}. Set that value, or keep what the release has: $value=$has"
    status=1
done
case $before-$after in
none-require | none-mutual | require-none | mutual-none)
    echo "The pods could not reach each other during this rollout. First roll out tls.servers=allow"
    status=1
    ;;
allow-mutual | require-mutual)
    if [ -n "$(in_force durability)" ]; then
        echo "The gates of 0.6.0 show the servers no certificate. First roll out tls.servers=$before"
        status=1
    fi
    ;;
esac
set +f
for file in ${NEEDED:-}; do
    [ ! -e "$file" ] || continue
    echo "A Secret or its key is missing: ${file#/secrets/}. Correct the name, or create it first. If this sync creates it, set check.references=false"
    exit 1
done
exit "$status"
