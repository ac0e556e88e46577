"""unittest for tests that take minutes, and may run side by side: it reports each one when it ends."""

import time
import unittest


class Result(unittest.TextTestResult):
    def startTest(self, test):
        super().startTest(test)
        test.began = time.monotonic()

    def stopTest(self, test):
        super().stopTest(test)
        problems = [text for of, text in self.errors + self.failures if getattr(of, "test_case", of) is test]
        skips = [why for of, why in self.skipped if of is test]
        word = "FAIL" if problems else "skip" if skips else "ok"
        line = f"{word:4} {time.monotonic() - test.began:4.0f} s  {test.id()}"
        print("\n".join([line, *problems, *skips]), flush=True)


unittest.main(module=None, testRunner=unittest.TextTestRunner(verbosity=0, resultclass=Result))
