"""Settings that would harm all servers together: mistakes, a memory limit, a first append-only file."""

import os
import secrets
import signal
import unittest

import redis

from common import tls, wait_for
from release import Release, SharedRelease

PODS = [f"primacy-{number}" for number in range(3)]


def findings(release):
    return {found["code"]: found for found in release.whole()["assessment"]["findings"]}


def restarts(release, pod):
    status = release.get("pod", pod)["status"]
    return sum(of["restartCount"] for of in status["initContainerStatuses"] + status["containerStatuses"])


def starts(release, pod):
    return release.kubectl(f"logs {pod} -c redis").stdout.count("Ready to accept")


class FirstInstallation(unittest.TestCase):
    def test_a_mistake_is_refused_or_repaired_and_a_broken_backup_fails_the_test(self):
        release, mistake = Release("first"), "--set-literal 'redis.config=maxmemory-polcy allkeys-lru'"
        self.assertIn("Bad directive", release.refusal(release.install, mistake))
        self.assertEqual(release.get("statefulset", "")["items"], [])
        self.addCleanup(release.remove)
        release.install("--set persistence.storageClassName=mistyped")
        wait_for("the claims", lambda: len(release.get("pvc", "")["items"]) == 3)
        release.install(f"{mistake} --set check.enabled=false")
        wait_for("the error of the server", lambda: "Bad directive" in release.primacy("status").stdout)

        login = 'endpoint = "http://127.0.0.1:9"\naccess_key_id = "a"\nsecret_access_key = "b"'
        keys = f"--from-literal backup.key={secrets.token_hex(32)} --from-literal 's3.toml={login}'"
        release.kubectl(f"create secret generic store {keys}")
        release.install("--set backup.url=s3://backups,backup.existingSecret=store --wait")
        release.whole()
        self.assertRaisesRegex(AssertionError, "primacy-test", release.helm, "test primacy")
        logs = release.kubectl("logs primacy-test --all-containers").stdout
        self.assertRegex(logs, r"(?s)OK.*backup")


class SameClaims(unittest.TestCase):
    def test_a_second_installation_finds_or_asks_whether_the_servers_had_tls(self):
        release = Release("again")
        release.install("--set tls.servers=require --wait")
        self.addCleanup(release.remove)
        release.whole()
        release.helm("uninstall primacy --wait --cascade foreground")
        release.install("--wait")
        release.whole()
        self.assertEqual(release.get("configmap", "primacy")["data"]["tls.servers"], "require")
        release.helm("uninstall primacy")
        release.kubectl("delete secret primacy-tls")
        self.assertRaisesRegex(AssertionError, "tls.servers: it is empty", release.install)


class Mistakes(SharedRelease):
    def test_a_mistake_fails_the_upgrade_and_touches_nothing(self):
        def state():
            objects = (("statefulset", "spec"), ("configmap", "data"))
            return [self.release.get(kind, "primacy")[part] for kind, part in objects]

        release, before = self.release, state()
        release.kubectl("create secret generic partial --from-literal redis.password=other")
        for value, says in (
            ("clusterName=x", "cannot change"),
            ("existingSecret=primcy", "existingSecret: there is no Secret primcy"),
            ("existingSecret=partial", "has no key app.password"),
            ("tls.enabled=true,tls.existingSecret=partial", "has no key ca.crt"),
            ("extraVolumes[0].name=a,extraVolumes[0].configMap.name=b", "there is no ConfigMap b"),
        ):
            self.assertRaisesRegex(AssertionError, says, release.install, f"--set '{value}'")
        release.install("--dry-run=server --set existingSecret=later,check.references=false")
        for value, pod, says in (
            ("redis.settings=durabilty=1", "check", "did you mean durability"),
            ("nodeToml=[[webhok]]", "check", "did you mean webhook"),
            ("redis.config=maxmemory-polcy allkeys-lru", "check-redis", "Bad directive"),
            ("redis.config=bind 127.0.0.1", "check-redis", "refused"),
        ):
            self.assertIn(says, release.refusal(release.install, f"--set-literal '{value}'", pod))
            self.assertEqual(state(), before)

    def test_servers_restart_after_a_mistake_that_was_not_checked(self):
        release, writer = self.release, self.writer()
        kept = release.get("pod", "primacy-1")["metadata"]["uid"]
        release.install("--no-hooks --set-literal 'redis.config=maxmemory-polcy allkeys-lru'")
        try:
            wait_for("the error of the new pod", lambda: "Bad directive" in release.primacy("status").stdout)
            # A change of the pod makes the kubelet renew its volumes at once.
            release.kubectl("annotate pod primacy-1 --overwrite renewed=now")
            writer.goes_on()
            before = starts(release, "primacy-1")
            os.kill(release.server_pid("primacy-1"), signal.SIGKILL)
            wait_for("a new server", lambda: starts(release, "primacy-1") > before)
            writer.goes_on()
            self.assertEqual(release.get("pod", "primacy-1")["metadata"]["uid"], kept, "the rollout waits")
        finally:
            release.install()
            release.kubectl("delete pod primacy-2")
        self.finish(writer, "a server restarts while the rollout hangs")


class Limits(unittest.TestCase):
    def test_the_remedies_keep_the_snapshot_and_bound_the_memory(self):
        release = Release("limits")
        limit = "--set redis.resources.limits.memory=128Mi,redis.resources.requests.memory=128Mi"
        release.install(f"{limit} --set redis.appendonly=no,redis.maxmemory=none --wait")
        self.addCleanup(release.remove)
        codes = {"power_cut_loses", "memory_unbounded"}
        found = wait_for("both warnings", lambda: codes <= (now := findings(release)).keys() and now)
        self.assertIn("128 MiB", found["memory_unbounded"]["detail"])
        client = redis.Redis(release.address(), 6379, password=release.password(), socket_timeout=10)
        wait_for("a write", lambda: client.set("before", "kept"))

        # All servers begin their append-only files together, so none gets the key from another.
        release.kubectl("scale statefulset primacy --replicas 0")
        release.kubectl("wait --for delete pod -l app.kubernetes.io/name=primacy --timeout 3m")
        release.kubectl("delete statefulset primacy")
        values = ",".join(found[code]["remedies"][-1]["text"].split()[-1] for code in codes)
        release.install(f"{limit} --set {values} --wait")
        wait_for("the warnings to go", lambda: not codes & findings(release).keys())
        self.assertEqual(wait_for("the key", lambda: client.get("before")), b"kept")

        # The same for append-only files that have missed a write.
        login = {"username": "primacy", "password": release.password(key="redis.password")}
        login |= tls(*release.certificate())
        for pod in PODS:
            with redis.Redis(release.get("pod", pod)["status"]["podIP"], **login) as server:
                server.config_set("appendonly", "no")
        wait_for("a write", lambda: client.set("before", "changed"))
        wait_for("the warning", lambda: "wrong_restart" in release.primacy("status -o json").stdout)
        release.replace_all_pods()
        release.rolled_out()
        release.whole()
        self.assertEqual(wait_for("the key", lambda: client.get("before")), b"changed")

        def write(key):
            try:
                return client.set(key, os.urandom(1_000_000)) and "written"
            except redis.OutOfMemoryError:
                return "refused"

        keys = [key for key in range(200) if wait_for("an answer", lambda key=key: write(key)) == "written"]
        self.assertIn(len(keys), range(25, 51))
        self.assertEqual(wait_for("the keys", lambda: client.exists(*keys)), len(keys))
        self.assertEqual([(restarts(release, pod), starts(release, pod)) for pod in PODS], [(0, 1)] * 3)
        smaller = "--set redis.resources.limits.memory=64Mi"
        self.assertIn("maxmemory of 16 MiB would refuse", release.refusal(release.install, smaller))
