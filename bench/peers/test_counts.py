import unittest

from counts import deviations, totals

PROFILE = """events: Ir sysCount sysTime
fn=main
cfn=__rustc::__rust_alloc
calls=30 0
0 900
cfn=__rustc::__rust_alloc_error_handler
calls=5 0
0 100
cfn=fdatasync@@GLIBC_2.2.5
calls=2 0
0 20 2
fn=other
cfn=__rustc::__rust_alloc_zeroed'2
calls=4 0
0 80
totals: 5000 7
"""


class CountsTest(unittest.TestCase):
    def test_the_calls_of_all_callers_add_up(self):
        self.assertEqual(totals(PROFILE), {"instructions": 5000, "system calls": 7, "allocations": 34, "syncs": 2})

    def test_what_steadies_the_counts_is_left_out(self):
        profile = PROFILE.replace("totals:", "cfn=uncounted_wait\ncalls=2 0\n+1 600 4 9\ntotals:")
        self.assertEqual(totals(profile), totals(PROFILE) | {"instructions": 4400, "system calls": 3})

    def test_only_a_count_beyond_the_tolerance_is_worse(self):
        recorded = {"a job": {"instructions": 1000, "allocations": 100, "syncs": 2}}
        counted = {"a job": {"instructions": 1029, "allocations": 104, "syncs": 1}}
        self.assertEqual(deviations(recorded, counted), ["a job: 104 allocations, and 100 are recorded"])

    def test_a_count_that_has_nearly_vanished_fails(self):
        found = deviations({"a job": {"allocations": 100}}, {"a job": {"allocations": 1}})
        self.assertEqual(found, ["a job: 1 allocations, and 100 are recorded"])
