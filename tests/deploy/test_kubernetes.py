"""The Helm chart on a real Kubernetes: the tests of all files kubernetes_*.py."""

import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from release import SharedRelease, start_kubernetes

RELEASES_AT_ONCE = 3


class SideBySide(unittest.TestSuite):
    """Most tests wait for Kubernetes. So releases run side by side, and the tests that are `alone` follow."""

    def run(self, result):
        def in_turn(tests):
            for test in tests:
                test(result)

        alone = [test for test in self if hasattr(getattr(test, test.id().rpartition(".")[2]), "is_alone")]
        shared = [test for test in self if isinstance(test, SharedRelease) and test not in alone]
        own = [[test] for test in self if test not in shared + alone]
        start_kubernetes()
        with ThreadPoolExecutor(RELEASES_AT_ONCE) as pool:
            list(pool.map(in_turn, [shared, *own]))
        in_turn(alone)
        return result


def load_tests(loader, _tests, _pattern):
    names = sorted(file.stem for file in Path(__file__).parent.glob("kubernetes_*.py"))
    return SideBySide(test for module in loader.loadTestsFromNames(names) for case in module for test in case)
