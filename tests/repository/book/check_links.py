"""Fails if a link or a picture in the built book leads to no file of the book, or to no anchor."""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value is None:
                continue
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src") and tag != "base":
                self.links.append(value)


book = Path(sys.argv[1]).resolve()
pages = {path: Page(path) for path in book.rglob("*.html")}
checked, dead = 0, []
for path, page in pages.items():
    for link in page.links:
        url = urlsplit(link)
        if url.scheme:
            continue
        target = (path.parent / unquote(url.path)).resolve() if url.path else path
        has_anchor = not url.fragment or target in pages and unquote(url.fragment) in pages[target].anchors
        checked += 1
        if not (target.is_relative_to(book) and target.is_file() and has_anchor):
            dead.append(f"{path.relative_to(book)}: {link}")
if dead or not checked:
    sys.exit("dead links:\n" + "\n".join(dead) if dead else f"{book} has no links")
print(f"book: {checked} links on {len(pages)} pages lead somewhere")
