"""Runs a copy of .ci/cache on a small target folder: python3 .ci/test_cache.py"""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


class Cache(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in (".ci", "tools", "target/debug/build/bytes/1/out"):
            (self.root / folder).mkdir(parents=True)
        for script in (".ci/cache", "tools/copy-dependencies"):
            shutil.copy(ROOT / script, self.root / script)
        self.library = self.root / "target/debug/build/bytes/1/out/libbytes.rlib"
        self.library.write_bytes(bytes(100_000))
        self.shell("git init && printf 'target\\n/cache\\nclone' >.gitignore")

    def shell(self, command):
        env = os.environ | {"XDG_CACHE_HOME": str(self.root / "cache")}
        result = subprocess.run(command, shell=True, cwd=self.root, env=env, capture_output=True, check=False)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stderr.decode()

    def test_the_last_save_comes_back(self):
        self.shell(".ci/cache save")
        self.library.write_bytes(b"newer")
        self.shell(".ci/cache save && rm -r target && .ci/cache restore")
        self.assertEqual(self.library.read_bytes(), b"newer")

    def test_a_clone_compiles_only_what_has_changed_or_names_its_place(self):
        shutil.copy(ROOT / "rust-toolchain.toml", self.root)
        (self.root / "Cargo.toml").write_text("[workspace]\n")
        self.shell("for name in same edited placed; do cargo new --lib $name; done")
        (self.root / "placed/src/lib.rs").write_text('pub const A: &str = env!("CARGO_MANIFEST_DIR");')
        self.shell("cargo build && .ci/cache save && git add . && git checkout-index --all --prefix=clone/")
        self.shell("cd clone && git init && echo >edited/src/lib.rs && touch -t 200001010000 edited/src/lib.rs")
        said = self.shell("cd clone && .ci/cache restore && cargo build --color=never")
        self.assertEqual(set(re.findall(r"Compiling (\w+)", said)), {"edited", "placed"})

    def test_a_failed_write_fails_no_run_and_leaves_no_partial_cache(self):
        self.assertIn("the cache is not saved", self.shell("ulimit -f 8 && .ci/cache save"))
        self.assertEqual(list((self.root / "cache").iterdir()), [])


if __name__ == "__main__":
    unittest.main()
