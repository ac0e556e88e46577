"""An upgrade from the chart of 0.6.0, and the chart under the rules of a company."""

import json
import os
import re
import shutil
import signal
import tempfile
import unittest
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from common import Writer, check_tls, package, released, sh, tls, wait_for
from release import CHART, UNPLANNED_PAUSE_MAX_S, VALKEY, Release, alone

RELEASED = "43c3fdce"
# What a release has in force if it began before the safer defaults.
FORMER = {
    "durability": "local",
    "appendonly": "no",
    "maxmemory": "none",
    "sentinelPrimary": "server",
    "onMissedMessages": "ignore",
    "users": "compare",
    "entrance": "direct",
    "rewind": "no",
    "supervised": "no",
}


class OwnRelease(unittest.TestCase):
    def setUp(self):
        self.files = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def import_image(self, name, program):
        """The image of Primacy, with this program in it."""
        draft = sh(f"buildah from -q docker-archive:{package('primacy-*-image.tar')}").stdout.strip()
        sh(f"buildah copy {draft} {program} /usr/bin/")
        sh(f"buildah commit --rm {draft} docker-archive:{self.files}/image.tar:{name}")
        sh(f"ctr -n k8s.io images import {self.files}/image.tar")

    def upgrade_under_writes(self, event, options):
        """Returns the notes of Helm."""
        self.release.whole()
        writer = Writer([(self.release.address(), 6379)], self.release.password())
        self.addCleanup(writer.stops.set)
        notes = self.upgrade(options)
        self.release.rolled_out()
        self.release.whole()
        self.finish(writer, event)
        return notes

    def finish(self, writer, event):
        """A long pause fails the test, but lets the later steps run."""
        pause = writer.finish(event)
        with self.subTest(event):
            self.assertLessEqual(pause, UNPLANNED_PAUSE_MAX_S)

    def upgrade(self, options):
        return self.release.helm(f"upgrade primacy {CHART} --reuse-values {options}").stdout

    def durability(self):
        return "site" if self.release.whole()["fence"]["copy_node"] else "local"

    def client(self, port=6379, host=None, **options):
        options = {
            "password": self.release.password(),
            "socket_timeout": 10,
            "decode_responses": True,
            **options,
        }
        return self.enterContext(redis.Redis(host or self.release.address(), port, **options))


class EarlierChart(OwnRelease):
    def in_force(self):
        settings = self.client().config_get("appendonly", "maxmemory")
        named = self.client(26379).sentinel_masters()["features"]["port"]
        return self.durability(), settings["appendonly"], int(settings["maxmemory"]), named

    def install_0_6_0(self, namespace, values):
        self.release = Release(namespace)
        self.import_image("localhost/primacy:0.6.0", released() / "primacy")
        sh(f"git archive {RELEASED} deploy/helm deploy/prometheus | tar -x -C {self.files}")
        chart = self.files / "deploy/helm/primacy"
        self.release.helm(f"install primacy {chart} --create-namespace --wait {values}")
        self.addCleanup(self.release.remove)
        wait_for("a write", lambda: self.client().set("before", "kept"))

    def assert_plain_servers(self):
        server = self.release.get("pod", "primacy-0")["status"]["podIP"]
        self.assertEqual(self.client(6379, server).config_get("tls-port"), {"tls-port": "0"})

    @alone
    def test_an_upgrade_keeps_plain_servers_and_never_weakens_the_group(self):
        self.install_0_6_0("plain", VALKEY)
        release = self.release

        def groups():
            return release.get("configmap", "primacy")["data"]["groups.toml"]

        before, changes = groups(), release.primacy("audit").stdout.count("apply")
        notes = self.upgrade_under_writes("the upgrade from 0.6.0", f"--reset-values {VALKEY}")
        self.assertIn("in the clear", notes)
        self.assertCountEqual(groups().splitlines(), before.splitlines(), "nodes of 0.6.0 read this file")
        self.assert_plain_servers()
        self.upgrade("")
        self.assertNotRegex(groups(), "durability|users|rewind")
        # A change of the pod makes the kubelet renew its volumes at once.
        release.kubectl("annotate pod primacy-0 renewed=now")
        shown = "exec primacy-0 -c redis -- cat /etc/primacy/config/groups.toml"
        wait_for("the shorter file", lambda: release.kubectl(shown).stdout == groups())
        wait_for("a status without a remark", lambda: not release.whole()["notes"])
        self.assertEqual(release.primacy("audit").stdout.count("apply"), changes)
        self.assertEqual(self.in_force(), ("site", "yes", 0, 6400))

    @alone
    def test_a_stored_group_takes_the_new_defaults_only_by_apply(self):
        values = f"{VALKEY},redis.config='timeout 0',redis.settings='rto = \"30s\"'"
        values += ",redis.resources.limits.memory=1Gi"
        named = ",".join(f"redis.{key}={word}" for key, word in FORMER.items())
        self.install_0_6_0("earlier", f"{values},{named}")
        release = self.release

        hook = release.helm(
            f"template primacy {CHART} {values},existingSecret=primacy -s templates/in-force.yaml"
        )
        sh("kubectl -n earlier create -f -", input=hook.stdout)
        release.kubectl("wait --for jsonpath=.status.phase=Failed pod/primacy-in-force --timeout 2m")
        self.assertIn("tls.servers=none", release.kubectl("logs primacy-in-force").stdout)

        warnings = release.install(f"{values} --dry-run=server").stdout.partition("WARNING")[2]
        unnamed = ",".join(f"redis.{key}=" for key in FORMER)
        notes = self.upgrade_under_writes("the upgrade from 0.6.0", f"--set {unnamed}")
        self.assertEqual(notes.partition("WARNING")[2], warnings)
        self.assertEqual(self.in_force(), ("local", "yes", 0, 6400))
        self.assert_plain_servers()
        self.assertRaisesRegex(AssertionError, "cannot change", self.upgrade, "--set fullnameOverride=other")

        apply = "run on its host: primacy (apply -f [-/.\\w]+)"
        release.primacy(wait_for("the remedy", lambda: re.search(apply, release.primacy("status").stdout))[1])
        remedies = " ".join(re.findall(r"--set \S+", warnings))
        self.assertNotIn("WARNING", self.upgrade_under_writes("the change to the defaults", remedies))
        wait_for("the defaults", lambda: self.in_force() == ("site", "yes", 496 << 20, 6400))
        self.assertEqual(self.client().get("before"), "kept")


class RequiredTls(OwnRelease):
    def test_clients_with_tls_keep_their_port_when_the_others_are_refused(self):
        release = self.release = Release("required")
        release.install("--wait")
        self.addCleanup(release.remove)
        options = tls(release.certificate()[0])
        writer = Writer([(release.address(), 6379)], release.password(), **options)
        self.addCleanup(writer.stops.set)
        self.upgrade("--set tls.enabled=true")
        # The Service must lead to the former pods until the new ones are ready.
        self.assertTrue(self.client(**options, retry=Retry(NoBackoff(), 0)).ping())
        release.rolled_out()
        release.whole()
        self.finish(writer, "the gates require TLS")
        self.assertRaises(redis.ConnectionError, self.client().ping)
        release.helm("test primacy")


class Company(OwnRelease):
    def test_on_ipv6_with_a_quota_and_users_the_release_changes_to_tls_and_grows(self):
        release = self.release = Release("company", storage_class="growing")
        growing = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "growing"},
            "provisioner": "kubernetes.io/no-provisioner",
            "allowVolumeExpansion": True,
        }
        sh("kubectl apply -f -", input=json.dumps(growing))
        sh("kubectl create namespace company")
        sh("kubectl label namespace company pod-security.kubernetes.io/enforce=restricted")
        release.kubectl("create quota all --hard requests.cpu=8,limits.memory=16Gi")
        release.kubectl("create secret generic users --from-literal shop=of-the-shop")
        release.install("-f tests/deploy/values/company.yaml --set tls.servers=none --wait")
        self.addCleanup(release.remove)
        self.assertIn(":", release.address())
        self.change_to_tls()
        self.renew_the_certificate()
        self.kill_the_primary()
        self.grow()

    def change_to_tls(self):
        self.assertRaisesRegex(AssertionError, "allow first", self.upgrade, "--set tls.servers=mutual")
        options = "--set tls.servers=allow,redis.config='timeout 0',redis.settings='rto = \"30s\"'"
        self.upgrade_under_writes("TLS for applications", options)
        self.upgrade_under_writes("TLS between the servers", "--set tls.servers=mutual")
        release = self.release
        server = release.get("pod", "primacy-0")["status"]["podIP"]
        check_tls((server, 6379), (release.address(), 6379), release.password(), *release.certificate())
        self.upgrade_under_writes("a port with only TLS", "--set tls.enabled=true,service.tlsPort=6380")
        settings = self.client().config_get("port", "tls-port", "appendonly")
        self.assertEqual(settings, {"port": "0", "tls-port": "6379", "appendonly": "yes"})
        wait_for("a copy at another site", lambda: self.durability() == "site")
        self.release.helm("test primacy")
        # With these ports the hook must ask over TLS.
        wait_for("a write", lambda: self.client().setrange("large", 30 << 20, "x"))
        smaller = "--set service.port=6380,service.tlsPort=0,redis.resources.limits.memory=32Mi"
        self.assertIn("limit of 32 MiB would be killed", self.release.refusal(self.upgrade, smaller))
        wait_for("a deletion", lambda: self.client().delete("large") >= 0)

    def renew_the_certificate(self):
        """Only the new certificate has the addresses that these clients verify."""
        release = self.release
        options = tls(*release.certificate()) | {"ssl_check_hostname": True}
        pod = release.get("pod", "primacy-0")["status"]["podIP"]
        self.assertRaisesRegex(redis.ConnectionError, "mismatch", self.client(6379, pod, **options).ping)
        self.upgrade(f"--set 'tls.extraHosts={{{pod}}}'")
        for port in (6379, 6380, 26379):
            wait_for(f"the new certificate at {port}", self.client(port, pod, **options).ping, 180)
        self.assertEqual(self.client(26379, pod, **options).sentinel_masters()["features"]["port"], 6380)
        shop = self.client(6380, pod, username="shop", password="of-the-shop", **options)
        self.assertTrue(shop.set("shop:open", 1))
        self.assertRaises(redis.exceptions.NoPermissionError, shop.set, "other", 1)

    def kill_the_primary(self):
        site = self.release.whole()["primary"]["site"]
        writer = Writer([(self.release.address(), 6379)], self.release.password())
        self.addCleanup(writer.stops.set)
        os.kill(self.release.server_pid(f"primacy-{'abc'.index(site)}"), signal.SIGKILL)
        self.finish(writer, "a primary with TLS is killed")
        wait_for("a status without a remark", lambda: self.assertFalse(self.release.whole()["notes"]) is None)

    def grow(self):
        def sizes():
            claims = self.release.get("pvc", "")["items"]
            return [claim["spec"]["resources"]["requests"]["storage"] for claim in claims]

        self.assertRaisesRegex(AssertionError, "cannot shrink", self.upgrade, "--set persistence.size=1Gi")
        sh(re.search(r"kubectl .* patch .*", self.upgrade("--set persistence.size=9Gi"))[0])
        self.assertEqual(sizes(), ["9Gi"] * 3)
        self.import_image("localhost/kubectl:test", shutil.which("kubectl"))
        image = "persistence.kubectlImage.repository=localhost/kubectl,persistence.kubectlImage.tag=test"
        self.assertNotIn("WARNING", self.upgrade(f"--set persistence.size=10Gi,{image}"))
        self.assertEqual(sizes(), ["10Gi"] * 3)
