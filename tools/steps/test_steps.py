"""A run must never skip a suite that a change may concern, nor take a failed or missing step for passed."""

import os
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import budgets
import changes
import costs
import plan
import scheduler
from deadline import Deadline
from plan import Lane, Step

ROOT = Path(__file__).resolve().parents[2]
SUITES = """
[DEFAULT]
known = *.md tests/costs.tsv
[all]
after = first always outside calibration
[first]
paths = first/
run = echo ran first
[calibration]
budget = 1
run = true
[always]
run = echo ran always; test ! -e fail.md
[outside]
after = only-for-outside
paths = outside/
run = echo ran outside; if test -e target/interrupt; then kill $$PPID; sleep 60; fi
lane = alone
[only-for-outside]
run = echo ran only-for-outside
[clients-check]
[clients-smoke]
"""


class Run(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "tools/steps", self.root / "tools/steps")
        self.write("tools/install", "#!/bin/sh\n").chmod(0o755)
        self.write("tests/suites.ini", SUITES)
        self.write("outside/file")
        self.write(changes.RECORD)
        self.write(".gitignore", "target")
        self.write(budgets.PAGE, "<!-- costs: begin -->\n\n<!-- costs: end -->")
        self.git("init")
        self.commit()
        self.assertEqual(self.steps("--record")[0], 0)
        self.commit()

    def write(self, name, text="text"):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def git(self, *arguments):
        return changes.git(self.root, "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--no-gpg-sign", "--no-verify", "--message=Test")

    def steps(self, *arguments):
        command = [sys.executable, "-B", self.root / "tools/steps", *arguments, "all"]
        env = os.environ | {costs.JOURNAL: ""}
        result = subprocess.run(command, env=env, capture_output=True, text=True, check=False, timeout=120)
        return result.returncode, result.stdout

    def assert_skips(self, expected, reason=""):
        status, output = self.steps("--changed")
        self.assertEqual(status, 0)
        self.assertIn("ran always", output)
        self.assertIn(reason, output)
        for line in ("ran outside", "ran only-for-outside"):
            self.assertEqual(line not in output, expected, output)

    def test_a_suite_is_skipped_until_one_of_its_paths_changes(self):
        self.write("README.md")
        self.assert_skips(True, "skipped outside: unchanged since")
        self.write("outside/new file")
        self.assert_skips(False)
        self.commit()
        self.assert_skips(False)

    def test_a_file_that_moves_out_of_a_suite_has_changed(self):
        self.git("mv", "outside/file", "file.md")
        self.commit()
        self.assert_skips(False)

    def test_an_unknown_path_runs_all(self):
        self.write("elsewhere")
        self.assert_skips(False, "elsewhere has changed")

    def test_a_missing_commit_runs_all(self):
        for text in ("f" * 40, "", "--all"):
            self.write(changes.RECORD, text)
            self.assert_skips(False, "lacks the commit")

    def test_only_a_green_whole_run_of_a_commit_moves_the_record(self):
        record = self.root / changes.RECORD
        before = record.read_text()
        self.assertEqual(self.steps("--changed")[0], 0)
        self.write("README.md")
        self.assertEqual(self.steps("--record")[0], 0)
        self.write("fail.md")
        self.commit()
        status, output = self.steps("--record")
        self.assertEqual(status, 1)
        self.assertIn("ran outside", output)
        self.assertEqual(record.read_text(), before)
        self.git("rm", "fail.md")
        self.commit()
        self.assertEqual(self.steps("--record")[0], 0)
        self.assertEqual(record.read_text(), self.git("rev-parse", "HEAD"))

    def test_an_interrupted_whole_run_continues_only_on_the_same_commit(self):
        for is_same in (True, False):
            interrupt = self.write("target/interrupt")
            self.assertEqual(self.steps("--record")[0], 130)
            interrupt.unlink()
            if not is_same:
                self.write("README.md")
                self.commit()
            status, output = self.steps("--record")
            self.assertEqual((status, "ran outside" in output, "ran first" in output), (0, True, not is_same))
            self.assertLessEqual({"always", "outside"}, set(costs.read(self.root / "tests/costs.tsv")))
            self.commit()

    def test_a_second_interrupt_leaves_no_step_running(self):
        # The first step interrupts the run, and again when it is asked to end.
        self.write(
            "tests/suites.ini",
            """
[all]
after = impatient other
[impatient]
run = trap 'kill $$PPID; sleep 0.2' TERM
    until test -e target/started; do sleep 0.01; done; kill $$PPID; sleep 60 & wait
[other]
run = trap 'touch target/ended' TERM
    touch target/started; sleep 60 & wait
[clients-check]
[clients-smoke]
""",
        )
        self.assertEqual(self.steps()[0], 130)
        self.assertTrue((self.root / "target/ended").exists())

    def test_a_step_that_finds_its_work_done_keeps_the_cost_of_its_first_attempt(self):
        self.write("target/highest-costs.tsv", "always\t500\t300\n")
        for is_kept in (True, False):
            self.assertEqual(self.steps("--record")[0], 0)
            self.assertEqual(costs.read(self.root / "tests/costs.tsv")["always"].cpu_seconds == 500, is_kept)
            self.commit()

    def test_a_budget_bounds_a_sum_and_follows_the_speed_of_the_machine(self):
        self.write("tests/suites.ini", SUITES.replace("[all]", "[all]\nbudget = 10"))
        for calibration, status in ((1, 1), (2, 0)):
            self.write("tests/costs.tsv", f"calibration\t{calibration}\t1\nalways\t6\t1\noutside\t6\t1\n")
            self.assertEqual(self.steps("--costs")[0], status)
        self.assertIn("| `all` | 12 | 20 |", (self.root / budgets.PAGE).read_text())

    def test_each_calibration_counts_by_its_cost(self):
        suites = SUITES.replace("[all]", "[all]\nbudget = 10")
        self.write("tests/suites.ini", f"{suites}\n[reference-build]\nbudget = 9\nrun = true\n")
        for small, large, status in ((2, 9, 1), (1, 14, 0)):
            rows = f"calibration\t{small}\t1\nreference-build\t{large}\t1\nalways\t6\t1\noutside\t6\t1\n"
            self.write("tests/costs.tsv", rows)
            self.assertEqual(self.steps("--costs")[0], status)

    def test_a_deadline_defers_only_suites_with_paths_and_names_them(self):
        status, output = self.steps("--deadline=0")
        self.assertEqual((status, "ran always" in output, "ran outside" in output), (0, True, False))
        self.assertIn("NOT RUN, for lack of time: make suite S='first only-for-outside outside'", output)

    def test_a_deadline_defers_no_required_suite_and_nothing_that_it_needs(self):
        self.write("tests/suites.ini", SUITES.replace("paths = outside/", "paths = outside/\nrequired = yes"))
        status, output = self.steps("--deadline=0")
        self.assertEqual((status, "ran outside" in output), (0, True))
        self.assertIn("NOT RUN, for lack of time: make suite S='first'", output)

    def test_a_step_does_not_run_after_its_prerequisite_has_failed(self):
        self.write("tests/suites.ini", SUITES.replace("echo ran only-for-outside", "false | true\n  true"))
        status, output = self.steps()
        self.assertEqual(status, 1)
        self.assertNotIn("ran outside", output)
        self.assertIn("did not run", output)


class Queue(unittest.TestCase):
    def test_the_deadline_ends_a_build_in_the_background_and_defers_its_suite(self):
        build = Step("build", "sleep 60", lane=Lane.BACKGROUND)
        steps = [build, Step("suite", "false", after=("build",)), Step("required", "true")]
        deadline = Deadline(float("inf"), steps[2:])
        scheduler.run(steps, set(), deadline, lambda _: setattr(deadline, "end", 0))
        self.assertEqual(deadline.deferred, ["build", "suite"])

    def test_a_suite_leaves_time_for_the_required_steps_that_have_not_ended(self):
        suite, required = Step("h2spec", "true"), Step("other-tests", "true")
        deadline = Deadline(time.time() + 10, [required])
        self.assertFalse(deadline.admits(suite))
        scheduler.run([required], set(), deadline, lambda _: None)
        self.assertTrue(deadline.admits(suite))

    def test_lanes_and_locks_decide_what_starts(self):
        exclusive, alone, shared, background = (Step(lane.value, "true", lane=lane) for lane in Lane)
        locked = Step("locked", "true", locks=("cargo",))
        for waiting, running, expected in [
            ([exclusive, shared], [background], None),
            ([background], [exclusive], None),
            ([shared], [shared], shared),
            ([shared], [shared, shared], None),
            ([shared, background], [alone], background),
            ([alone], [background, background], alone),
            ([alone, shared], [shared], None),
            ([background], [background, background], None),
            ([locked, shared], [locked], shared),
        ]:
            self.assertEqual(scheduler.startable(waiting, running, set()), expected, (waiting, running))


class Suites(unittest.TestCase):
    def setUp(self):
        self.plan = plan.parse((ROOT / "tests/suites.ini").read_text())

    def test_a_misspelt_key_or_prerequisite_is_refused(self):
        for text in ("[a]\npath = b", "[a]\nafter = b", "[a]\nlane = b"):
            self.assertRaises(ValueError, plan.parse, text)

    def test_every_declared_path_exists(self):
        files = changes.git(ROOT, "ls-files", "--cached", "--others", "--exclude-standard").splitlines()
        for path in {*self.plan.known, *(path for step in self.plan.steps.values() for path in step.paths)}:
            self.assertTrue(any(changes.matches(file, [path]) for file in files), path)

    def test_the_tiers_have_every_step(self):
        in_tiers = {step.name for step in self.plan.needed(["test-all"])}
        left = {name for name, step in self.plan.steps.items() if step.run} - in_tiers
        # The first four repeat other steps' tests, and the last needs an idle machine.
        self.assertEqual(left, {"rolling", "s3", "clouds", "linearizability", "connect-conformance", "planted"})

    def in_ci(self, *changed):
        steps = self.plan.needed(["test-changed"])
        skipped = [step.name for step in changes.unaffected(ROOT, self.plan, steps, changed)]
        return {step.name for step in self.plan.needed(["test-changed"], skipped)}

    def test_the_guards_always_run(self):
        guards = {"quick-tests", "timed-tests", "other-tests", "root-tests", "conformance", "buf", "legacy"}
        self.assertLessEqual(guards | set(self.plan.steps["clients-smoke"].after), self.in_ci())

    def test_a_suite_runs_after_a_change_of_what_it_links_or_starts(self):
        suites = {"kafka-clients", "simulation", "short-simulation"}
        self.assertEqual(suites & self.in_ci("server/machine/src/lib.rs"), suites)
        self.assertEqual(suites & self.in_ci("server/broker/src/lib.rs"), {"kafka-clients"})
        self.assertEqual(suites & self.in_ci("bench/src/main.rs"), set())

    def test_make_knows_every_suite(self):
        command = ["make", "--dry-run", *self.plan.steps]
        environment = {name: value for name, value in os.environ.items() if name != "MAKEFLAGS"}
        output = subprocess.check_output(command, cwd=ROOT, env=environment, text=True)
        self.assertEqual(output.count("tools/steps"), len(self.plan.steps))
