"""Fails if a link or an image of the built site leads nowhere: check_site.py FOLDER

The Rust tests check the links of the Markdown files. This checks the pages and anchors that mdBook has made of them.
"""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(file.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and (tag, name) in {("a", "href"), ("img", "src")}:
                self.links.append(value)


def is_dead(link: str, file: Path, pages: dict[Path, Page]) -> bool:
    url = urlsplit(link)
    if url.scheme:
        return False
    target = (file.parent / unquote(url.path)).resolve() if url.path else file
    if target in pages:
        return bool(url.fragment) and unquote(url.fragment) not in pages[target].anchors
    return not target.is_file()


def main() -> None:
    site = Path(sys.argv[1]).resolve()
    pages = {file: Page(file) for file in sorted(site.rglob("*.html"))}
    dead = [
        f"{file.relative_to(site)}: dead link to {link}"
        for file, page in pages.items()
        for link in page.links
        if is_dead(link, file, pages)
    ]
    if dead:
        sys.exit("\n".join(dead))


if __name__ == "__main__":
    main()
