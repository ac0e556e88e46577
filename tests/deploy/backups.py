"""The check of a backup that all deployments share."""

from common import wait_for, whole


def flush_and_restore(primacy, gate):
    """Waits for a proven backup that each node could record. Then deletes all data, and gets it back."""

    def is_proven():
        group = whole(primacy)
        codes = {found["code"] for found in group["assessment"]["findings"]}
        assert group["backup"]["proven"] and not codes & {"backup_node_unfit", "backup_nodes_differ"}, group
        return True

    wait_for("a proven backup", is_proven)
    wait_for("a write", lambda: gate.set("backed-up", 1))
    gate.flushall()
    primacy("restore features --before FLUSHALL --in-place")
    wait_for("the restored key", lambda: gate.exists("backed-up"))
