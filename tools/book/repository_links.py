"""An mdBook preprocessor that keeps relative links working on the site.

The pages link to files as they lie in the repository. The site has only docs/, so a link to any other file becomes its
URL in the repository. mdBook also renames each README.md to index.html, but not the links to it.
"""

import json
import posixpath
import re
import sys
from typing import Any

# Code comes first, so that text in it is never taken for a link.
CODE_OR_LINK = re.compile(
    r"```.*?```|`[^`\n]*`|(?P<image>!\[[^\]]*)?\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)", re.DOTALL
)


def rewrite(text: str, page: str, source: str, repository: str) -> str:
    """`page` is the path of the text within `source`, the folder of the book."""

    def replace(match: re.Match[str]) -> str:
        path = match["path"]
        if path is None:
            return match[0]
        file = posixpath.normpath(posixpath.join(source, posixpath.dirname(page), path))
        if file.startswith(f"{source}/"):
            target = re.sub(r"README\.md$", "index.md", path)
        else:
            target = f"{repository}/{'raw' if match['image'] else 'blob'}/main/{file}"
        return f"{match['image'] or ''}]({target}{match['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def rewrite_chapters(items: list[Any], source: str, repository: str) -> None:
    # The other items are separators and the titles of parts.
    for chapter in (item["Chapter"] for item in items if "Chapter" in item):
        chapter["content"] = rewrite(chapter["content"], chapter["source_path"], source, repository)
        rewrite_chapters(chapter["sub_items"], source, repository)


def main() -> None:
    # mdBook first asks whether the preprocessor supports the renderer, and takes exit code 0 for yes.
    if sys.argv[1:2] == ["supports"]:
        return
    context, book = json.load(sys.stdin.buffer)
    config = context["config"]
    source = config["book"]["src"]
    rewrite_chapters(book["items"], source, config["output"]["html"]["git-repository-url"])
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
