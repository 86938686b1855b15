"""The runner must never take a test for passed that has not passed, and must leave no process behind."""

import os
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

import discovery
import schedule
import selection

PASS = "echo 'test result: ok. 1 passed'"


class Schedule(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)

    def script(self, name, body):
        binary = self.directory / name
        binary.write_text(f"#!/bin/sh\n{body}\n")
        binary.chmod(0o755)
        return discovery.Test(binary, "script", self.directory, name)

    def run_all(self, tests, timeout_seconds=30):
        return {outcome.test.name: outcome for outcome in schedule.run(tests, lambda _: None, timeout_seconds)}

    def test_only_a_test_that_reports_its_success_and_exits_with_0_passes(self):
        bodies = {
            "passes": PASS,
            "fails": "echo 'test result: FAILED. 0 passed'; exit 101",
            "exits_early": "exit 0",
            "is_not_found": "echo 'test result: ok. 0 passed'",
            "crashes_at_exit": f"{PASS}; kill -ABRT $$",
        }
        outcomes = self.run_all([self.script(name, body) for name, body in bodies.items()])
        self.assertEqual({name: it.passed for name, it in outcomes.items()}, {it: it == "passes" for it in bodies})

    def test_a_test_that_cannot_run_here_is_skipped(self):
        outcomes = self.run_all(
            [self.script("skips", f"echo; echo skipped: no root; {PASS}"), self.script("runs", PASS)]
        )
        self.assertEqual({name: it.verdict for name, it in outcomes.items()}, {"skips": "skipped", "runs": "ok"})

    def test_a_test_that_hangs_fails_with_its_output(self):
        outcome = self.run_all([self.script("hangs", f"{PASS}; sleep 600")], timeout_seconds=1)["hangs"]
        self.assertFalse(outcome.passed)
        self.assertIn("did not end", outcome.output)

    def test_the_children_of_a_test_end_with_it(self):
        self.run_all([self.script("forgets", f"sleep 600 & echo $! >child; {PASS}")])
        status = Path("/proc", (self.directory / "child").read_text().strip(), "cmdline")
        deadline = time.monotonic() + 30
        while status.exists() and status.read_text():
            self.assertLess(time.monotonic(), deadline, "the child lives")
            time.sleep(0.01)

    def test_one_test_for_each_core_runs_at_once(self):
        count = schedule.cores()
        meet = f"touch here.$1; until [ $(ls here.* | wc -l) = {count} ]; do sleep 0.01; done; {PASS}"
        outcomes = self.run_all([self.script(f"meets_{number}", meet) for number in range(count)])
        self.assertEqual([outcome.passed for outcome in outcomes.values()], [True] * count)

    def test_a_timed_test_runs_with_no_other(self):
        body = f"touch here.$1; sleep 0.2; ls here.*; rm here.$1; {PASS}"
        with mock.patch.object(selection, "entries", return_value=("script::b::",)):
            outcomes = self.run_all([self.script(name, body) for name in "abc"])
        self.assertEqual(outcomes["b"].output.count("here."), 1)


def units(*arguments):
    """Cargo makes a folder for each crate and its settings before it compiles any, so the compiler may fail."""
    with tempfile.TemporaryDirectory() as target:
        wrapper = Path(target, "wrapper")
        wrapper.write_text('#!/bin/sh\ncase "$*" in *--emit*) exit 1;; esac; exec "$@"\n')
        wrapper.chmod(0o755)
        command = ["cargo", *arguments, "--locked", "--profile=local", f"--target-dir={target}"]
        env = os.environ | {"RUSTC_WRAPPER": str(wrapper)}
        subprocess.run(command, cwd=discovery.ROOT, env=env, capture_output=True, check=False)
        return {f"{it.parent.name}-{it.name}" for it in Path(target).glob("local/build/*/*")}


def features(*packages):
    command = ["cargo", "tree", "--locked", "--edges=normal,build,dev", "--prefix=none", "--format={p} {f}"]
    lines = subprocess.check_output([*command, *packages], cwd=discovery.ROOT, text=True).splitlines()
    return {line.removesuffix(" (*)") for line in lines if not line.startswith("kelda-cli ")}


class Selection(unittest.TestCase):
    def test_make_test_finds_the_crates_of_make_run_compiled(self):
        compiled = units("build", *discovery.SHARED)
        self.assertTrue(any(name.startswith("kelda-cli-") for name in compiled))
        self.assertEqual(compiled - units("test", "--no-run", *discovery.QUICK), set())

    def test_a_step_runs_each_selection(self):
        suites = (discovery.ROOT / "tests/suites.ini").read_text()
        for step in selection.STEPS:
            self.assertIn(f"--built --step {step}\n", suites)

    def test_a_list_cannot_name_a_test_that_is_gone(self):
        test = discovery.Test(Path(), "system", Path(), "api::produce_twice")
        lines = ("api::", "api::produce::", "!api::produce_twice::", "!api::fetch::")
        with mock.patch.object(selection, "entries", return_value=lines):
            self.assertEqual(selection.stale_entries("list", [test]), ["api::produce", "!api::fetch"])

    def test_a_test_that_a_list_takes_out_runs_with_the_other_tests(self):
        tests = [discovery.Test(Path(), "system", Path(), name) for name in ("api::small", "api::large")]
        lists = {selection.QUICK: ("api::", "!api::large::"), selection.ALONE: ()}
        with mock.patch.object(selection, "entries", lists.get):
            self.assertEqual([selection.step_of(it) for it in tests], ["quick-tests", "other-tests"])

    def test_a_function_that_other_tests_start_is_no_test(self):
        message = '{"executable": "a", "profile": {"test": true}, "manifest_path": "b", "target": {"name": "system"}}'
        ignored = {"child": "a node in a process of its own", "cut": "needs root"}
        with mock.patch.multiple(discovery, names=lambda _: ["child", "cut"], ignored_in=lambda _: ignored):
            self.assertEqual([it.name for it in discovery.tests_of(message)], ["cut"])

    def test_a_state_machine_is_tested_without_the_server(self):
        self.assertIn("--package=kelda-machine", discovery.selection(["server/machine/src/table.rs"]))

    def test_a_unit_test_builds_one_library_with_the_dependencies_of_all_tests(self):
        compiled = features("--workspace")
        for crate in ("broker", "grpc", "consensus", "node", "storage"):
            *packages, targets = discovery.selection([f"server/{crate}/src/lib.rs"])
            self.assertEqual(targets, "--lib")
            self.assertEqual(features(*packages) - compiled, set(), "see `testing` of cli/")

    def test_a_test_with_nodes_gets_its_binary_and_the_broker(self):
        selected = discovery.selection(["tests/system/cluster/quiet.rs"])
        self.assertEqual(selected, ["--workspace", "--test=system", "--test=cli"])

    def test_a_name_that_may_be_anywhere_builds_all_tests(self):
        for files in ([], ["build.rs"], ["tests/support/lib.rs"], ["server/machine/src/table.rs", "cli/src/main.rs"]):
            self.assertEqual(discovery.selection(files), ["--workspace", "--tests"], files)
