"""The backup of the chart."""

import json
import secrets

import kubernetes_chart
from backups import flush_and_restore
from common import sh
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
        release.kubectl(f"create secret generic key --from-literal backup.key={secrets.token_hex(32)}")
        self.upgrade("--set backup.existingClaim=store,backup.existingSecret=key")
        release.rolled_out()
        flush_and_restore(release.primacy, self.client())
        self.assertIn("NOAUTH", release.kubectl("exec primacy-0 -c scratch -- redis-cli -p 6390 ping").stdout)
