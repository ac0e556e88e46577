"""The backup of the chart."""

import json
import re
import secrets

import redis

import kubernetes_chart
from backups import flush_and_restore
from common import Writer, sh, wait_for
from release import Release, add_volumes


class Backup(kubernetes_chart.OwnRelease):
    def test_an_upgrade_switches_it_on_and_a_flush_is_repaired(self):
        release = self.release = Release("backup")
        release.install("--wait")
        self.addCleanup(release.remove)
        # All pods run on one machine, so they can share such a volume.
        add_volumes(1, "shared")
        size = {"requests": {"storage": "1Gi"}}
        spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "shared", "resources": size}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "store"}}
        sh("kubectl -n backup create -f -", input=json.dumps({**claim, "spec": spec}))
        key = secrets.token_hex(32)
        release.kubectl(f"create secret generic key --from-literal backup.key={key}")
        self.upgrade("--set backup.existingClaim=store,backup.existingSecret=key")
        release.rolled_out()
        flush_and_restore(release.primacy, self.client())
        release.helm("test primacy")
        self.assertIn("NOAUTH", release.kubectl("exec primacy-0 -c scratch -- redis-cli -p 6390 ping").stdout)
        self.rehearse(release.get("pvc", "store")["spec"]["volumeName"], claim, spec, key)

    def rehearse(self, volume, claim, spec, key):
        """A second release restores from the same store, as the manual says, while the first is written."""
        production = self.release
        writer = Writer([(production.address(), 6379)], production.password())
        self.addCleanup(writer.stops.set)
        same = production.get("pv", volume)["spec"]
        del same["claimRef"]
        twin = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "twin"}, "spec": same}
        rehearsal = Release("rehearsal")
        sh("kubectl create namespace rehearsal")
        for created in (twin, {**claim, "spec": {**spec, "volumeName": "twin"}}):
            sh("kubectl -n rehearsal create -f -", input=json.dumps(created))
        rehearsal.kubectl(f"create secret generic key --from-literal backup.key={key}")
        options = "backup.existingClaim=store,backup.existingSecret=key,backup.readOnly=true"
        rehearsal.install(f"--wait --set {options}")
        self.addCleanup(rehearsal.remove)
        gate = redis.Redis(rehearsal.address(), password=rehearsal.password(), socket_timeout=10)
        wait_for("a write", lambda: gate.set("only-in-rehearsal", 1))
        with self.assertRaisesRegex(AssertionError, "another history") as refusal:
            rehearsal.primacy("restore features --at latest --in-place --keys '*' --allow-data-loss")
        rehearsal.primacy(re.search("you want: primacy (restore .*)", str(refusal.exception))[1])
        self.assertTrue(gate.exists("backed-up"))
        gate.flushall()
        writer.finish("a rehearsal")
        self.assertNotIn("another history", production.primacy("backup list features").stderr)
