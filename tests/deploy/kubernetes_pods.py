"""Pods that are deleted, frozen and rolled."""

import contextlib
import json
import os
import signal

import redis

from common import check_tls, manual_commands, sh, wait_for
from release import PLANNED_PAUSE_MAX_S, UNPLANNED_PAUSE_MAX_S, SharedRelease, add_volumes, alone


class Pods(SharedRelease):
    def test_a_new_installation_passes_its_test_and_answers_as_sentinel(self):
        self.release.helm("test primacy")
        wait_for("a status without a remark", lambda: not self.release.whole()["notes"])
        sentinel = redis.Redis(self.release.address(), 26379, password=self.release.password())
        named = sentinel.sentinel_masters()["features"]
        self.assertRegex(f"{named['ip']}:{named['port']}", r"^primacy-\d\.primacy-nodes\.one\..*:6400$")

    def test_only_a_client_with_a_certificate_reaches_a_server(self):
        release = self.release
        server = release.get("pod", self.primary)["status"]["podIP"]
        check_tls((server, 6379), (release.address(), 6379), release.password(), *release.certificate())
        command = manual_commands("kubernetes.md", "To look into a server").replace("-it", "-i")
        said = sh(command.replace("kubectl", "kubectl -n one"), input=f"{release.password()}\nPING\n")
        self.assertIn("PONG", said.stdout)

    @alone
    def test_deleted_pod_of_the_primary(self):
        writer, before = self.writer(), self.release.get("pod", self.primary)["status"]["podIP"]
        self.release.kubectl(f"delete pod {self.primary}")
        pause = self.finish(writer, "the primary's pod is deleted")
        self.assertNotEqual(self.release.get("pod", self.primary)["status"]["podIP"], before)
        self.assertLessEqual(pause, PLANNED_PAUSE_MAX_S)

    @alone
    def test_helm_upgrade_rolls_the_pods_and_applies_the_groups(self):
        writer = self.writer()
        settings = 'durability = "site"\nrto = "17s"'
        self.release.install(
            f"--set redis.config='appendonly yes\nmaxmemory 2gb',redis.settings='{settings}'"
        )
        pause = self.finish(writer, "helm upgrade")
        wait_for("the new setting", lambda: "17" in self.release.primacy("audit").stdout.partition("rto")[2])
        self.assertLessEqual(pause, PLANNED_PAUSE_MAX_S)

    @alone
    def test_forced_deletion(self):
        writer = self.writer()
        self.release.kubectl(f"delete pod {self.primary} --force --grace-period 0")
        self.assertLessEqual(
            self.finish(writer, "the primary's pod is deleted by force"), UNPLANNED_PAUSE_MAX_S
        )

    @alone
    def test_frozen_pod(self):
        def has_leader_moved_away():
            status = json.loads(self.release.primacy("status -o json").stdout)
            return status["leader"]["site"] != status["groups"][0]["primary"]["site"]

        # The leader leaves the site of the primary within seconds. Until then a freeze needs an election too.
        wait_for("the leader to move", has_leader_moved_away, 30)
        writer = self.writer()
        pids = self.release.pids(self.primary)
        self.assertGreaterEqual(len(pids), 3)
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            writer.goes_on()
        finally:
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
        self.assertLessEqual(self.finish(writer, "the primary's pod is frozen"), UNPLANNED_PAUSE_MAX_S)

    def test_a_stalled_standby_leaves_its_gate_in_the_service_and_holds_evictions_and_rollouts(self):
        release, writer = self.release, self.writer()
        stalled, last = (pod for pod in ("primacy-0", "primacy-1", "primacy-2") if pod != self.primary)

        def readiness():
            return [of for of in release.get("pod", stalled)["status"]["conditions"] if of["type"] == "Ready"]

        wait_for("a budget", lambda: release.may_evict(last))
        before, pid = readiness(), release.server_pid(stalled)
        os.kill(pid, signal.SIGSTOP)
        try:
            wait_for("the budget to protect the last standby", lambda: not release.may_evict(last), 30)
            budget = release.get("pods", "-l app.kubernetes.io/name=primacy-budget")["items"][0]
            self.assertTrue(release.may_evict(budget["metadata"]["name"]), "a drain would wait for ever")
            wait_for(
                "the reason", lambda: "1 of 2" in release.kubectl("logs deployment/primacy-budget").stdout
            )
            # A rollout could take the last standby. The hook's wait outlasts the probes of the pod.
            hook = "check-whole"
            self.assertIn("1 of 2", release.refusal(release.install, "--set podLabels.new=label", hook))
            rendered = release.install("--set podLabels.new=label,check.whole=false --dry-run=server").stdout
            self.assertNotIn(hook, rendered)
        finally:
            os.kill(pid, signal.SIGCONT)
        wait_for("a budget", lambda: release.may_evict(last))
        self.assertEqual(readiness(), before)
        self.finish(writer, "a standby stalls")

    def test_all_pods_at_once(self):
        writer = self.writer()
        self.release.replace_all_pods()
        self.finish(writer, "all pods are deleted")

    def test_lost_volume(self):
        add_volumes(1)
        writer = self.writer()
        self.release.kubectl(f"delete pvc data-{self.primary} --wait=false")
        self.release.kubectl(f"delete pod {self.primary}")
        self.finish(writer, "the primary's volume is lost")
        self.assertIn("n100000", self.release.primacy("cluster status").stdout)

    @alone
    def test_with_a_gigabyte_a_rolling_restart(self):
        client = redis.Redis(self.release.address(), 6379, password=self.release.password())
        self.addCleanup(wait_for, "an empty server", client.flushall)
        for number in range(1000):
            wait_for("a write", lambda number=number: client.set(f"large-{number}", os.urandom(1_000_000)))
        self.release.whole()
        writer = self.writer()
        self.release.kubectl("rollout restart statefulset/primacy")
        self.finish(writer, "a rolling restart with 1 GB")
        self.assertEqual(client.exists(*(f"large-{number}" for number in range(1000))), 1000)
