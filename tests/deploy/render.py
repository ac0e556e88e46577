"""Renders the Helm chart without a cluster. Started by the lints of deploy/."""

import functools
import json
import re
import shutil
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

CHART, HERE = Path("deploy/helm/primacy"), Path(__file__).parent
SCRATCH = Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
SECRET = {"existingSecret": "own"}
LIMIT = {"redis": {"resources": {"limits": {"memory": "1Gi"}}}}


def directory(files):
    root = Path(tempfile.mkdtemp(dir=SCRATCH))
    for name, text in files.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    return root


def helm(*values, chart=CHART, flags=()):
    """Each of `values` is a dictionary, or YAML."""
    texts = {str(n): one if isinstance(one, str) else json.dumps(one) for n, one in enumerate(values)}
    root = directory(texts)
    command = ["helm", "template", "primacy", chart, *flags, *(f"--values={root / name}" for name in texts)]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{values}\n{done.stderr}"
    return done.stdout


def parent_of(subcharts):
    needs = [{"name": "primacy", "version": "*", **subchart} for subchart in subcharts]
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": needs}
    parent = directory({"Chart.yaml": json.dumps(chart)})
    shutil.copytree(CHART, parent / "charts/primacy")
    return parent


def helm_each(given, values):
    """A rendering for each of `values`. As subcharts they need only one start of Helm."""
    named = {f"case-{n}": value for n, value in enumerate(values)}
    parent = parent_of({"alias": name} for name in named)
    documents = helm(dict.fromkeys(named, given), named, chart=parent).split("---\n")
    return [
        sorted(one.replace(name, "").strip() for one in documents if f"/{name}/" in one) for name in named
    ]


def parse(text):
    """The documents of this YAML. Helm reads them, because Python cannot."""
    template = "all: [{{ range .Values.all }}{{ fromYaml . | toJson }},{{ end }}null]"
    chart = directory({"Chart.yaml": "{name: parse, version: 1.0.0}", "templates/all.yaml": template})
    printed = helm({"all": re.split(r"(?m)^---$", text)}, chart=chart)
    return [document for document in json.loads(printed.partition("all:")[2]) if document]


def leaves(values, path=()):
    if not (isinstance(values, dict) and values):
        return {path: values}
    return {at: leaf for key in values for at, leaf in leaves(values[key], (*path, key)).items()}


def nested(path, leaf):
    return {path[0]: nested(path[1:], leaf)} if path else leaf


class Rendering:
    def __init__(self, *values, **options):
        self.objects = parse(helm(SECRET, *values, **options))
        self.files = self.get("ConfigMap")["data"]
        annotations = self.get("StatefulSet")["spec"]["template"]["metadata"]["annotations"]
        self.node_toml, redis_conf = annotations["primacy/node.toml"], annotations["primacy/redis.conf"]
        self.node = tomllib.loads(self.node_toml)
        self.group = tomllib.loads(self.files["groups.toml"])["redis"][0]
        self.server = dict(line.split(" ", 1) for line in redis_conf.splitlines() if line)
        self.hooks = [one for one in self.objects if one["kind"] == "Pod"]
        self.hooks.append(self.get("Deployment", "primacy-budget")["spec"]["template"])
        self.pods = [self.get("StatefulSet")["spec"]["template"], *self.hooks]

    def get(self, kind, name="primacy"):
        return next(one for one in self.objects if (one["kind"], one["metadata"]["name"]) == (kind, name))

    def in_force(self):
        return self.group.get("durability"), self.server["appendonly"], self.server.get("maxmemory")

    def kept(self):
        """What an upgrade keeps."""
        return self.group.get("entrance"), self.server.get("maxmemory"), self.files["tls.servers"]

    def certificate(self):
        """The Secret of gates and servers, and its keys."""
        [secret] = [one["secret"] for one in self.pods[0]["spec"]["volumes"] if one["name"] == "tls"]
        return secret["secretName"], [item["key"] for item in secret["items"]]

    def demands(self, files, secrets=None):
        """The values that the hook asks for, if the release has these files and these Secrets."""
        hook = self.get("Pod", "primacy-in-force")["spec"]["containers"][0]
        command = hook["command"] + hook["args"]
        needed = hook["env"][0]["value"].replace("/secrets", str(directory(secrets))) if secrets else ""
        env = {"NEEDED": needed}
        done = subprocess.run(command, cwd=directory(files), env=env, capture_output=True, text=True)
        assert (done.returncode, done.stderr) == (bool(done.stdout), ""), done
        return [line.split()[-1] for line in done.stdout.splitlines()]


class Values(unittest.TestCase):
    def test_two_renderings_are_equal_and_each_documented_value_has_an_effect(self):
        untried = set(leaves(parse((CHART / "values.yaml").read_text())[0]))
        for case in parse((HERE / "each-value.yaml").read_text())[0]["cases"]:
            paths = leaves(case["each"])
            values = [nested(path, leaf) for path, leaf in paths.items()]
            first, second, *others = helm_each(SECRET | case["given"], [{}, {}, *values])
            self.assertEqual(first, second)
            for path, rendering in zip(paths, others, strict=True):
                self.assertTrue(rendering and rendering != first, path)
                untried -= {path[: n + 1] for n in range(len(path))}
        self.assertEqual(
            untried, {("enabled",), ("renderSecret",), ("check", "whole")}, "other tests have these"
        )

    def test_as_a_subchart_with_a_condition(self):
        parent = parent_of([{"condition": "primacy.enabled"}])
        rendering = Rendering({"primacy": {"enabled": True, **SECRET}, "global": {"other": 1}}, chart=parent)
        self.assertEqual(rendering.files, Rendering().files)
        self.assertEqual(helm({"primacy": {"enabled": False}}, chart=parent).strip(), "")

    def test_a_backup_needs_a_store_and_a_key(self):
        store, key = {"backup": {"url": "s3://backups"}}, {"backup": {"existingSecret": "key"}}
        self.assertRaisesRegex(AssertionError, r"backup\.existingSecret", helm, SECRET, store)
        self.assertRaisesRegex(AssertionError, r"backup\.url", helm, SECRET, key)
        rendering = Rendering(store, key)
        named = rendering.node["backup"]["stores"][rendering.group["backup_store"]]
        mounts = rendering.pods[0]["spec"]["containers"][0]["volumeMounts"]
        self.assertIn(str(Path(named["credentials_file"]).parent), [one["mountPath"] for one in mounts])

    def test_secrets_are_generated_only_on_request(self):
        self.assertRaisesRegex(AssertionError, "existingSecret", helm)
        self.assertNotIn("kind: Secret", helm(SECRET))
        for values, names in (({}, ["primacy", "primacy-tls"]), (SECRET, ["primacy-tls"])):
            printed = parse(helm(values, {"renderSecret": True}, flags=["-s", "templates/secret.yaml"]))
            self.assertEqual([secret["metadata"]["name"] for secret in printed], names)

    def test_each_key_of_node_toml_has_a_value(self):
        """The tests of the program compare these tables of the manual with the keys that the node reads."""
        page = Path("deploy/manual/configuration.md").read_text().partition("\n## groups.toml")[0]
        given = {
            "backup": {"url": "s3://backups", "existingSecret": "key"},
            "gates": [{"group": "a", "port": 1}],
        }
        written = Rendering(given).node_toml
        keys = {}
        for section in re.split(r"\n### ", page):
            headers = re.findall(r"(?m)^(?:Keys of )?`(\[\S+\])`", section)
            for header in filter(written.splitlines().count, headers):
                rows = re.findall(r"(?m)^\| (`.*?`) \|", section)
                keys[header.strip("[]")] = dict.fromkeys(re.findall(r"`(\w+)`", " ".join(rows)), "given")
        self.assertGreater(len(keys["gate"]), 15)
        # `sites` fills this list. `nodeToml` takes the sections that the chart does not write.
        del keys["cluster.peer"]
        gates = [{**given["gates"][0], "keys": keys["gate"]}]
        node = Rendering(given, {"nodeKeys": keys, "gates": gates}).node
        for section, expected in keys.items():
            found = functools.reduce(dict.get, section.split("."), node)
            for table in found if isinstance(found, list) else [found]:
                self.assertLessEqual(expected.items(), table.items(), section)

    def test_the_examples_of_the_manual(self):
        page = Path("deploy/manual/kubernetes.md").read_text()
        examples = re.findall(r"(?s)```yaml\n(.*?)```", page)
        self.assertGreater(len(examples), 5)
        for example in examples:
            site = {"localSite": "east" if "sites.yaml" in example else ""}
            helm(SECRET, site, example)


class Defaults(unittest.TestCase):
    def test_only_its_own_name_replaces_a_default(self):
        lines = {"config": "appendonly no\nmaxmemory 9mb", "settings": " durability='local' # why"}
        for redis, expected in (
            ({"config": "loglevel verbose", "settings": 'rto = "30s"'}, (None, "yes", "496mb")),
            ({"config": "# appendonly no\nmaxmemory-policy allkeys-lru"}, (None, "yes", "496mb")),
            (lines, ("local", "no", "9mb")),
            ({**lines, "durability": "site", "appendonly": True, "maxmemory": "none"}, ("site", "yes", None)),
            ({"settings": 'fence = "none"', "maxmemory": 2_000_000_000}, (None, "yes", "2000000000")),
            ({"resources": {"limits": {"memory": "1.5G"}}}, (None, "yes", "699mb")),
            ({"resources": {"limits": {"memory": 1 << 31}}}, (None, "yes", "1008mb")),
        ):
            self.assertEqual(Rendering(LIMIT, {"redis": redis}).in_force(), expected, redis)

    def test_a_small_limit_lowers_the_request(self):
        pod = Rendering(flags=["--set=redis.resources.limits.memory=128Mi"]).pods[0]["spec"]
        self.assertEqual(
            pod["initContainers"][-1]["resources"]["requests"], {"cpu": "100m", "memory": "128Mi"}
        )
        with self.assertRaisesRegex(AssertionError, "less than 32Mi"):
            helm(SECRET, flags=["--set=redis.resources.limits.memory=512m"])

    def test_a_default_of_the_node_has_a_line_only_if_a_value_names_it(self):
        def lines(rendering):
            of_group = map(rendering.group.get, ("durability", "users", "rewind"))
            gate, sentinel = rendering.node["gate"][0], rendering.node["sentinel"]
            return *of_group, gate.get("on_missed_messages"), sentinel.get("primary")

        self.assertEqual(lines(Rendering()), (None,) * 5)
        self.assertEqual(lines(Rendering(flags=["--is-upgrade"])), (None,) * 5)
        keys = ("durability", "users", "rewind", "onMissedMessages", "sentinelPrimary")
        for words in (
            ("local", "compare", False, "ignore", "server"),
            ("site", "copy", True, "close", "gate"),
        ):
            rendering = Rendering({"redis": dict(zip(keys, words, strict=True))})
            self.assertEqual(lines(rendering), words)
            self.assertEqual("entrance" in rendering.group, "gate" in words)

    def test_an_upgrade_assumes_no_default_that_could_lock_clients_out(self):
        new = Rendering(LIMIT)
        self.assertEqual(new.kept(), ("gate", "496mb", "mutual"))
        reused = shutil.copytree(CHART, SCRATCH / "reused")
        shutil.copy(HERE / "values-0.4.0.yaml", reused / "values.yaml")
        for chart in (CHART, reused):
            self.assertEqual(
                Rendering(LIMIT, chart=chart, flags=["--is-upgrade"]).kept(), (None, None, "none")
            )
        self.assertEqual(Rendering(LIMIT, chart=reused).pods[0]["spec"], new.pods[0]["spec"])

    def test_an_earlier_image_and_a_release_before_0_6_0_are_refused(self):
        for tag in ("0.5.0", "0.6.0"):
            self.assertRaisesRegex(AssertionError, "before 0.7.0", helm, SECRET, {"image": {"tag": tag}})
        new = Rendering()
        older = {name: text for name, text in new.files.items() if name != "peers.toml"}
        self.assertEqual(new.demands(older), ["0.6.0"])

    def test_a_hook_refuses_a_change_that_no_value_asks_for(self):
        earlier = Rendering({"redis": {"config": "maxmemory 200mb"}}, flags=["--is-upgrade"]).files
        new = Rendering()
        self.assertEqual(new.demands({}) + new.demands(new.files), [])
        demands = new.demands(earlier)
        kept = Rendering(flags=["--set", ",".join(demands)])
        self.assertEqual(kept.kept(), (None, "200mb", "none"))
        self.assertEqual((kept.demands(earlier), new.demands(kept.files)), ([], demands))
        self.assertEqual(Rendering({"clusterName": "other"}).demands(new.files), [new.files["fixed"]])
        for servers in ("require", "mutual"):
            self.assertEqual(
                Rendering({"tls": {"servers": servers}}).demands(new.files | {"tls.servers": "none"}),
                ["tls.servers=allow"],
            )
        self.assertEqual(Rendering({"tls": {"servers": "none"}}).demands(new.files), ["tls.servers=allow"])

    def test_a_hook_keeps_from_pods_of_0_6_0_what_they_would_misread(self):
        files = Rendering({"tls": {"servers": "require"}}).files
        files["chosen"] += 'durability: "site"\nusers: "copy"\nrewind: "yes"\n'
        demands = Rendering().demands(files)
        self.assertEqual(
            demands, ["redis.durability=site", "redis.rewind=yes", "tls.servers=require", "redis.users=copy"]
        )
        flags = ["--set", ",".join(demands)]
        self.assertEqual(Rendering(flags=flags).demands(files), [])
        mutual = Rendering(flags=[*flags, "--set=tls.servers=mutual"])
        self.assertEqual(mutual.demands(files), ["tls.servers=require"])

    def test_a_hook_refuses_a_secret_that_is_missing_or_lacks_a_key(self):
        new = Rendering({"tls": {"source": "none", "servers": "mutual"}, "extraSecret": "extra"})
        keys = {"own/redis.password", "own/app.password", "extra/any"}
        keys |= {f"primacy-tls/{key}" for key in ("ca.crt", "tls.crt", "tls.key")}
        self.assertEqual(new.demands(new.files, dict.fromkeys(keys, "")), [])
        for missing in keys:
            secrets = dict.fromkeys(keys - {missing}, "")
            self.assertEqual(new.demands(new.files, secrets), ["check.references=false"])
            self.assertEqual(new.demands({}, secrets), [], "a first sync")


class Tls(unittest.TestCase):
    def test_new_servers_admit_only_clients_with_a_certificate_and_have_no_key_of_a_node(self):
        new = Rendering()
        self.assertLessEqual(
            {"port": "0", "tls-port": "6379", "tls-auth-clients": "yes"}.items(), new.server.items()
        )
        self.assertTrue(all(member["address"].startswith("rediss://") for member in new.group["member"]))
        [gate] = new.node["gate"]
        self.assertLessEqual({"cert_file", "member_cert_file", "plain_clients"}, gate.keys())
        self.assertEqual(new.certificate(), ("primacy-tls", ["ca.crt", "tls.crt", "tls.key"]))
        server = new.pods[0]["spec"]["initContainers"][-1]
        self.assertNotIn("secret", [mount["name"] for mount in server["volumeMounts"]])

    def test_a_gate_that_requires_tls_takes_no_plain_client(self):
        [gate] = Rendering({"tls": {"enabled": True}}).node["gate"]
        self.assertEqual(("member_cert_file" in gate, "plain_clients" in gate), (True, False))

    def test_only_a_value_gives_plain_servers_or_an_open_node(self):
        self.assertNotIn("open", Rendering().node["node"])
        for tls, is_open in (({"servers": "none"}, None), ({"source": "none"}, True)):
            plain = Rendering({"tls": tls})
            self.assertEqual(plain.node["node"].get("open"), is_open)
            self.assertEqual(plain.node["gate"], [{"group": "features", "listen": "0.0.0.0:6400"}])
            self.assertNotIn("tls-port", plain.server)

    def test_the_release_of_a_site_takes_the_certificate_that_init_has_written(self):
        sites = {"sites": Sites.sites({"name": "north", "arbiter": True})}
        for site, stem in (("east", "server"), ("north", "node-3")):
            found = Rendering(sites, {"localSite": site}).certificate()
            self.assertEqual(found, ("own", ["ca.crt", f"{stem}.crt", f"{stem}.key"]))


class Sites(unittest.TestCase):
    @staticmethod
    def sites(*changes):
        """Three releases. Each of `changes` changes an entry, or adds one."""
        entries = {name: {"name": name} for name in ("east", "west", "north")}
        entries |= {change["name"]: change for change in changes}
        return [{"address": f"{name}.example.com", **entry} for name, entry in entries.items()]

    def test_an_arbiter_has_a_node_and_no_data(self):
        values = {
            "sites": self.sites({"name": "north", "arbiter": True}),
            "gates": [{"group": "a", "port": 1}],
        }
        values["backup"] = {"url": "s3://backups", "existingSecret": "key"}
        north, east = (Rendering(values, {"localSite": site}) for site in ("north", "east"))
        self.assertEqual(
            (north.node["node"]["arbiter"], north.node.keys() & {"gate", "backup"}), (True, set())
        )
        pod = north.pods[0]["spec"]
        self.assertEqual([one["name"] for one in pod["containers"] + pod.get("initContainers", [])], ["node"])
        self.assertEqual(north.group, east.group)
        self.assertEqual((east.group["on_no_site"], len(east.group["member"])), ("degrade", 2))

    def test_an_unsafe_layout_or_change_is_refused_with_its_remedy(self):
        before = {"localSite": "east", "previousSites": self.sites()}
        for sites, says in (
            (self.sites({"name": "east-2", "site": "east"}), "the loss of east would end the majority"),
            (self.sites({"name": "west", "address": "other"}), "add `generation: 1`"),
            (self.sites({"name": "west", "address": "east.example.com"}), "give each its own"),
            (self.sites()[::-1], "add `id: 3`"),
            (self.sites(*({"name": name} for name in "abcd")), "could found a second cluster"),
        ):
            self.assertRaisesRegex(AssertionError, says, helm, SECRET, before, {"sites": sites})
        moved = Rendering(
            before, {"sites": self.sites({"name": "west", "address": "other", "generation": 1})}
        )
        self.assertEqual(
            moved.node["cluster"]["peer"][1], {"id": 102, "site": "west", "address": "other:7101"}
        )


class Clusters(unittest.TestCase):
    def test_a_hook_takes_only_the_claims_that_it_mounts_and_goes_to_their_node(self):
        claims = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("lib", "logs")]
        values = {"extraVolumes": claims, "extraVolumeMounts": [{"name": "lib", "mountPath": "/modules"}]}
        rendering = Rendering(values)
        spec = rendering.get("Pod", "primacy-check-redis")["spec"]
        self.assertEqual([one for one in spec["volumes"] if "persistentVolumeClaim" in one], claims[:1])
        [[near]] = spec["affinity"]["podAffinity"].values()
        sites = rendering.get("StatefulSet")["spec"]["selector"]
        self.assertEqual(near["podAffinityTerm"]["labelSelector"], sites)

    def test_every_pod_follows_the_rules_of_the_cluster(self):
        company = parse((HERE / "values/company.yaml").read_text())[0]
        ids = {"runAsUser": None, "runAsGroup": None, "fsGroup": ""}
        grown = {"persistence": {"initialSize": "1Gi", "kubectlImage": {"repository": "kubectl"}}}
        rendering = Rendering(company, grown, {"podSecurityContext": ids})
        self.assertEqual(len(rendering.pods), 7)
        for one in rendering.objects + rendering.pods:
            self.assertEqual(one["metadata"]["labels"]["team"], "shop", one["metadata"])
        for pod in rendering.pods:
            spec, labels = pod["spec"], pod["metadata"]["labels"]
            self.assertEqual(labels["tier"], "data")
            self.assertEqual(labels["app.kubernetes.io/name"] == "primacy", pod not in rendering.hooks)
            self.assertEqual(spec["nodeSelector"], company["nodeSelector"])
            self.assertEqual(spec["tolerations"], company["tolerations"])
            self.assertEqual(spec["affinity"]["nodeAffinity"], company["affinity"]["nodeAffinity"])
            self.assertFalse(ids.keys() & spec["securityContext"].keys())
            for container in spec["containers"] + spec.get("initContainers", []):
                self.assertEqual(container["resources"]["limits"], {"memory": "1Gi"})

    def test_the_network_policy_opens_the_servers_only_if_sentinel_names_them(self):
        self.assertNotIn("NetworkPolicy", helm(SECRET))
        for values, ports in (
            ({}, {26379, 6400}),
            ({"redis": {"sentinelPrimary": "server"}}, {26379, 6400, 6379}),
            ({"tls": {"enabled": True, "existingSecret": "own"}}, {26379, 6400, 6380}),
        ):
            policy = Rendering(values, {"networkPolicy": {"enabled": True}}).get("NetworkPolicy")["spec"]
            nodes, clients, commands = policy["ingress"]
            self.assertEqual(commands["ports"], [{"port": 7101}])
            self.assertEqual(nodes, {"from": [{"podSelector": policy["podSelector"]}]})
            self.assertEqual({port["port"] for port in clients["ports"]}, ports)

    def test_the_service_keeps_a_client_at_one_gate_only_for_session_reads(self):
        values = (HERE / "values/local-reads.yaml").read_text()
        rendering = Rendering(values)
        gates = [(gate["reads"], gate.get("stale_max")) for gate in rendering.node["gate"]]
        self.assertEqual(gates, [("session", "2s"), ("eventual", None)])
        service = rendering.get("Service")["spec"]
        self.assertEqual(
            (service["sessionAffinity"], service["trafficDistribution"]), ("ClientIP", "PreferClose")
        )
        self.assertNotIn("sessionAffinity", helm(SECRET))
        outside = {"service": {"type": "LoadBalancer"}}
        self.assertRaisesRegex(AssertionError, "session needs one", helm, SECRET, values, outside)


if __name__ == "__main__":
    unittest.main()
