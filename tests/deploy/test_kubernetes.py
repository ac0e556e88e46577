"""The Helm chart on a real Kubernetes: the tests of all files kubernetes_*.py."""

import unittest
from pathlib import Path

from release import SharedRelease


def load_tests(loader, _tests, _pattern):
    """The shared release is installed last, so that no other one runs beside it."""
    names = sorted(file.stem for file in Path(__file__).parent.glob("kubernetes_*.py"))
    tests = [test for module in loader.loadTestsFromNames(names) for case in module for test in case]
    return unittest.TestSuite(sorted(tests, key=lambda test: isinstance(test, SharedRelease)))
