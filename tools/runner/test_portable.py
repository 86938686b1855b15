"""What `make run` and `make test` start must work with the bash 3.2 and the BSD tools of macOS."""

import ast
import re
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = [
    "examples/orders/README.md",
    "examples/orders/generate",
    "examples/orders/verify",
    "examples/orders/walkthrough.sh",
    "tests/support/timeout",
    "tests/test_cluster.sh",
    "tools/install",
    "tools/installing/sources.sh",
    "tools/rustc-wrapper",
    "tools/unless-passed",
    "tools/with-broker",
]
for program in ("tools/runner", "tools/steps"):
    SCRIPTS += [f"{program}/{it.name}" for it in (ROOT / program).glob("*.py") if not it.name.startswith("test_")]

LINUX_PROGRAMS = "nproc|realpath|timeout|flock|setsid|taskset|tac|sha256sum"
# A pattern, and lines that it must find.
SHELL_FAULTS = {
    r"\b(declare|local|typeset|readonly) -\w*[Anglu]": ["declare -A nodes", "local -n entries=$1"],
    r"\b(mapfile|readarray|coproc)\b|\bwait -n|\[\[ -v ": ["mapfile -t lines", "wait -n", "[[ -v a ]] || b"],
    r"\$\{?(BASHPID|EPOCH\w+)|\bshopt .*(globstar|lastpipe|inherit_errexit)": ["echo $BASHPID", "shopt -s lastpipe"],
    r"\$\{\w+(\^|,|@\w\}|\[-\d)": ["echo ${a,,}", "echo ${a@Q}", "echo ${a[-1]}"],
    r"&>>|\|&|;&|\{\w+\}[<>]": ["a &>>log", "a |& b", "a) b ;;&", "exec {lock}>file"],
    # `set -e` ignores their failure.
    r"^\s*(\[\[((?!\]\]).)*\]\]|\(\(((?!&&|\|\|).)*\)\))\s*$": ["[[ $a == 1 ]]", "((a > 1))"],
    rf"(?<![\w/.-])({LINUX_PROGRAMS})[ )]": ["a=$(nproc)", "timeout 5 a"],
    r"\b(sed -\w*i|date -d|touch -d|stat -c|grep -\w*P|base64 -w|tail .*--pid)": ["sed -i s/a/b/ c", "date -d now"],
    r"\bdate .*%\d*N|\bsed .*[;{][a-z]\}|/proc/": ["date +%s%3N", "sed -n '/a/{/b/d;p}'", "cat /proc/1/stat"],
}


def shell_faults(text):
    """Returns the lines that need a newer bash or a tool of Linux."""
    # A script may use a program after it has asked for it.
    for program in re.findall(rf"(?:\bhas|command -v) ({LINUX_PROGRAMS})\b", text):
        text = re.sub(rf"\b{program} ", "program ", text)
    patterns = list(SHELL_FAULTS)
    # With `set -u`, an empty array is an error unless the expansion has a default.
    patterns += [rf'(?<!\+")\$\{{{array}\[[@*]\]\}}' for array in re.findall(r"(\w+)=\(\)", text)]
    lines = [line for line in text.splitlines() if not line.lstrip().startswith("#")]
    return [line for line in lines if any(re.search(pattern, line) for pattern in patterns)]


def python_faults(text):
    """Returns the functions that Python lacks on macOS."""
    names = [ast.unparse(node) for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Attribute)]
    linux = [name for name in names if re.fullmatch(r"os\.(sched_\w+|pidfd_open|pipe2)", name)]
    return [name for name in linux if f'hasattr(os, "{name[3:]}")' not in text]


class Portable(unittest.TestCase):
    def test_the_scripts_use_nothing_that_macos_lacks(self):
        for name in SCRIPTS:
            with self.subTest(name):
                text = (ROOT / name).read_text()
                if name.endswith(".md"):
                    text = "".join(re.findall(r"```sh\n(.*?)```", text, re.DOTALL))
                is_python = name.endswith(".py") or text.startswith("#!/usr/bin/env python")
                self.assertEqual(python_faults(text) if is_python else shell_faults(text), [])

    def test_each_fault_of_a_shell_script_is_found(self):
        for lines in SHELL_FAULTS.values():
            for line in lines:
                self.assertEqual(shell_faults(line), [line])
        self.assertEqual(shell_faults('a=()\nb "${a[@]}"\nb ${a[@]+"${a[@]}"}'), ['b "${a[@]}"'])

    def test_each_fault_of_a_python_program_is_found(self):
        self.assertEqual(python_faults("os.pipe2(0)"), ["os.pipe2"])
