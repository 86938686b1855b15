"""Plants faults in a copy of the protos, and expects the guard to name each."""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from contract import SERVED_FROM

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
LEGACY = SERVED_FROM["302415a"]
BASELINE = "proto/baseline/0388e2d.binpb"
SUMS = "proto/baseline/SHA256SUMS"
NEW_FILE = 'syntax = "proto3";\npackage kelda.v1;\nmessage Novelty { int32 size = 1; }\n'
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
ENVIRONMENT |= {"PATH": f"{ROOT}/.tools/bin:{os.environ['PATH']}", "GIT_CONFIG_GLOBAL": os.devnull}


class Guard(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in ["proto", LEGACY, *(path.relative_to(ROOT) for path in ROOT.glob("tests/releases/*/"))]:
            shutil.copytree(ROOT / folder, self.root / folder, symlinks=True)
        shutil.copy(ROOT / ".gitignore", self.root)
        self.git("init", "--quiet")
        self.commit()

    def git(self, *arguments):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *arguments]
        return subprocess.check_output(command, cwd=self.root, env=ENVIRONMENT, text=True)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message=test")

    def edit(self, file, pattern, replacement=""):
        path = self.root / file
        text, count = re.subn(pattern, replacement, path.read_text(), count=1, flags=re.DOTALL)
        self.assertEqual(count, 1, f"{file} lacks {pattern}")
        path.write_text(text)

    def guard(self, *arguments):
        command = [sys.executable, "-B", HERE, *arguments]
        return subprocess.run(command, cwd=self.root, env=ENVIRONMENT, capture_output=True, text=True, check=False)

    def passes(self, *arguments):
        result = self.guard(*arguments or ["check"])
        self.assertEqual(result.returncode, 0, result.stderr)

    def fails(self, *patterns, arguments=("check",)):
        result = self.guard(*arguments)
        self.assertEqual(result.returncode, 1, result.stderr)
        for pattern in patterns:
            self.assertRegex(result.stderr, pattern)

    def test_additions_and_changes_of_internal_files_pass(self):
        self.edit("proto/kelda/v1/topic.proto", r"message Topic \{", r"\g<0> string colour = 999;")
        self.edit("proto/kelda/v1/errors.proto", r'metadata: \["', r'\g<0>colour", "')
        self.edit("proto/kelda/internal/v1/peer_service.proto", r"rpc \w+\([^;]*;")
        self.passes()

    def test_a_removed_service_fails(self):
        self.edit("proto/kelda/v1/group_service.proto", r"service GroupService \{.*?\n\}")
        self.fails('0388e2d: .*service "GroupService" was deleted')

    def test_a_removed_rpc_fails(self):
        self.edit("proto/kelda/v1/consume_service.proto", r"rpc Subscribe\([^;]*;")
        self.fails('0388e2d: .*RPC "Subscribe" .* was deleted')

    def test_a_removed_field_fails_even_if_it_is_reserved(self):
        self.edit("proto/kelda/v1/record.proto", "optional int64 ttl_ms = 6;", 'reserved 6; reserved "ttl_ms";')
        self.fails('0388e2d: .*"ttl_ms" .* was deleted')

    def test_a_renumbered_enum_value_fails(self):
        self.edit("proto/kelda/v1/group.proto", "GROUP_MODE_QUEUE = 2", "GROUP_MODE_QUEUE = 99")
        self.fails('0388e2d: .*enum value "2" on enum "GroupMode" was deleted')

    def test_a_change_that_breaks_only_generated_code_fails(self):
        self.edit("proto/kelda/v1/topic.proto", "/gen/go/", "/elsewhere/")
        self.fails('0388e2d: .*"go_package" changed')

    def test_another_code_or_metadata_key_of_an_error_fails(self):
        self.edit("proto/kelda/v1/errors.proto", '"ALREADY_EXISTS"', '"ABORTED"')
        self.edit("proto/kelda/v1/errors.proto", '"session_id"', '"session"')
        self.fails("TOPIC_EXISTS had the code ALREADY_EXISTS", "had the metadata key session_id")

    def test_an_import_of_a_newer_file_fails(self):
        self.edit("proto/kelda/v1/topic_service.proto", "package kelda.v1;", r'\g<0> import "kelda/v1/schema.proto";')
        self.fails("0388e2d: kelda/v1/topic_service.proto imports kelda/v1/schema.proto")

    def test_an_import_of_a_released_file_fails_unless_it_was_needed_already(self):
        file = "proto/kelda/v1/consume_service.proto"
        self.edit(file, "package kelda.v1;", r'\g<0> import "kelda/v1/group.proto";')
        self.passes()
        self.edit(file, "package kelda.v1;", r'\g<0> import "kelda/v1/topic_service.proto";')
        self.fails("consume_service.proto imports kelda/v1/topic_service.proto", "imports kelda/v1/topic.proto")

    def test_a_removal_from_the_legacy_contract_fails(self):
        self.edit(LEGACY / "kelda/v1/consume_service.proto", r"rpc Fetch\([^;]*;")
        self.fails('302415a: .*RPC "Fetch" .* was deleted')

    def test_a_file_in_no_baseline_fails_until_it_is_declared_and_a_release_guards_it(self):
        file = self.root / "proto/kelda/v1/novelty.proto"
        file.write_text(NEW_FILE)
        self.fails("kelda/v1/novelty.proto: this public file is in no baseline")
        self.edit("proto/baseline/unreleased.txt", r"\Z", "kelda/v1/novelty.proto\n")
        self.passes()
        self.commit()
        # The baseline is that of the commit, which has the field.
        self.edit(file, "int32 size = 1;")
        self.passes("record", "HEAD")
        self.fails('"size" .* was deleted')
        file.write_text(NEW_FILE)
        self.passes()

    def test_a_released_file_cannot_be_declared_new(self):
        self.edit("proto/baseline/unreleased.txt", r"\Z", "kelda/v1/group.proto\n")
        self.fails("group.proto is released")

    def test_a_later_release_does_not_hide_a_break_and_is_recorded_once(self):
        self.edit("proto/kelda/v1/consume_service.proto", r"rpc Subscribe\([^;]*;")
        self.commit()
        self.passes("record", "HEAD")
        self.fails('0388e2d: .*RPC "Subscribe"')
        self.fails("never renewed", arguments=["record", "HEAD"])
        (self.root / "proto/baseline/v1.binpb").resolve().unlink()
        self.fails("never renewed", arguments=["record", "HEAD"])

    def test_a_changed_baseline_fails_even_with_a_new_checksum(self):
        other = (self.root / "proto/baseline/302415a.binpb").read_bytes()
        (self.root / BASELINE).write_bytes(other)
        self.fails(f"{BASELINE}: a released file was changed")
        self.edit(SUMS, rf"\w+(?=  {BASELINE})", hashlib.sha256(other).hexdigest())
        self.commit()
        self.fails(f"{BASELINE}: a released file was changed")

    def test_a_deleted_baseline_fails_even_without_its_line(self):
        (self.root / "proto/baseline/302415a.binpb").unlink()
        self.edit(SUMS, r"\w+  proto/baseline/302415a.binpb\n")
        self.commit()
        self.fails("302415a.binpb: a released file was deleted")

    def test_an_edited_program_a_stray_baseline_and_a_wrong_link_fail(self):
        self.edit("tests/releases/0388e2d/clients/go/main.go", r"\Z", "\n")
        (self.root / "proto/baseline/stray.binpb").touch()
        link = self.root / "proto/baseline/v1.binpb"
        link.unlink()
        link.symlink_to("302415a.binpb")
        self.fails("main.go: a released file was changed", "stray.binpb: .* lacks", "must be a symbolic link")


if __name__ == "__main__":
    unittest.main()
