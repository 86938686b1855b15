"""Plants bad files in an empty repository, and expects tools/lint to refuse each: python3 tools/linting/test_lint.py"""

import subprocess
import tempfile
import unittest
from pathlib import Path

LINT = Path(__file__).resolve().parent.parent / "lint"
EXEMPT = "tools/linting/exempt.txt"
WORKFLOW = "on: push\njobs:\n  a:\n    runs-on: ubuntu-latest\n    steps:\n      - run: echo ${{ %s }}\n"
CARGO = '[package]\nname = "a"\nedition = "2024"\n'


def lint(files):
    with tempfile.TemporaryDirectory() as root:
        subprocess.run(["git", "init", "--quiet", root], check=True)
        for name, text in {EXEMPT: "", **files}.items():
            path = Path(root, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return subprocess.run([LINT, root], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


class Lint(unittest.TestCase):
    def test_each_check_can_fail(self):
        result = lint(
            {
                "a/tests/unused.py": "import os\n",
                "a/crooked": "#!/usr/bin/env python3\nx   = 1\n",
                "a/untyped.py": "def f(x):\n    return x\n",
                ".ci/unquoted": "#!/bin/sh\necho $1\n",
                "b/go.mod": "module b\n\ngo 1.25\n",
                "b/b.go": 'package b\n\nimport "fmt"\n\nfunc F()   { fmt.Printf("%d", "x") }\n',
                "c/halts.js": "debugger;\n",
                "c/halts.test.ts": "debugger;\n",
                "c/wrong.ts": 'export const x: number = "x";\n',
                "e/unused.c": "int f(int x) { return 0; }\n",
                "d/Raw.java": "class Raw { java.util.List list; }\n",
                "bench/crooked.proto": 'syntax   = "proto3";\n',
                ".github/workflows/a.yml": WORKFLOW % "nothing.here",
            }
        )
        self.assertEqual(result.returncode, 1)
        self.assertEqual(
            result.stdout.splitlines()[-1],
            "tools/lint: failed: ruff check, ruff format, mypy, shellcheck, cc, gofmt, go vet, biome for JavaScript, "
            "biome for TypeScript, tsc, javac, buf format, actionlint",
            result.stdout,
        )

    def test_a_file_that_no_check_covers_is_named(self):
        strays = ["a.go", "a.rs", "other/src/lib.rs", "a.proto", "a.rb", "a.bat", "script"]
        files = {"Cargo.toml": CARGO, "src/lib.rs": "", "other/Cargo.toml": CARGO, EXEMPT: "gone.py\n"}
        result = lint(files | dict.fromkeys(strays, ""))
        self.assertEqual(result.returncode, 1)
        named = [line.split(":")[0] for line in result.stdout.splitlines() if "no check covers" in line]
        self.assertCountEqual(named, strays)
        self.assertIn("there is no gone.py", result.stdout)

    def test_good_files_untyped_tests_and_exempt_or_ignored_files_pass(self):
        result = lint(
            {
                EXEMPT: "a/old.py\n",
                ".gitignore": "ignored.rb\n",
                "ignored.rb": "",
                "a/old.py": "import os\ndef f(x):   return x\n",
                "a/new.py": "from old import f\n\nf(1)\n",
                "a/test_new.py": "def test(x):\n    return x\n",
                ".ci/quoted": '#!/bin/sh\necho "$1"\n',
                "a/run.sh": "#!/bin/sh\n",
                "a/run.bat": "wsl.exe --exec sh run.sh\r\n",
                "b/go.mod": "module b\n\ngo 1.25\n",
                "b/b.go": "package b\n",
                "c/good.js": "export const x = 1;\n",
                "c/good.ts": "export const x: number = process.pid;\n",
                "c/wrong.test.ts": 'export const x: number = "x";\n',
                "tests/releases/0388e2d/clients/python/program.py": "import os\n",
                "d/Good.java": "class Good {}\n",
                ".github/workflows/a.yml": WORKFLOW % "github.sha",
            }
        )
        self.assertEqual(result.returncode, 0, result.stdout)


if __name__ == "__main__":
    unittest.main()
