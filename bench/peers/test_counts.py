import unittest

from counts import regressions, totals

PROFILE = """events: Ir sysCount sysTime
fn=main
cfn=mi_malloc_aligned
calls=30 0
0 900
cfn=mi_malloc_aligned_at
calls=5 0
0 100
cfn=fdatasync@@GLIBC_2.2.5
calls=2 0
0 20 2
fn=other
cfn=mi_zalloc_aligned'2
calls=4 0
0 80
totals: 5000 7
"""


class CountsTest(unittest.TestCase):
    def test_the_calls_of_all_callers_add_up(self):
        self.assertEqual(totals(PROFILE), {"instructions": 5000, "system calls": 7, "allocations": 34, "syncs": 2})

    def test_only_a_count_beyond_the_tolerance_is_worse(self):
        recorded = {"a job": {"instructions": 1000, "allocations": 100, "syncs": 2}}
        counted = {"a job": {"instructions": 1029, "allocations": 104, "syncs": 1}}
        self.assertEqual(regressions(recorded, counted), ["a job: 104 allocations, and 100 are recorded"])
