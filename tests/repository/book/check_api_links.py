"""Fails if a page links to Flock's API on docs.rs, and the built rustdoc lacks that file or anchor.

The arguments are rustdoc's folder, and the pages.
"""

import re
import sys
from pathlib import Path

LINK = re.compile(r"https://docs\.rs/flock-actix/latest/([^)#\s]*)(?:#([^)\s]*))?")


def exists(file: Path, anchor: str) -> bool:
    if not file.is_file():
        return False
    html = file.read_text(encoding="utf-8")
    # Rustdoc also writes a redirect at an item's private path, which changes when its file moves.
    return 'http-equiv="refresh"' not in html and (not anchor or f'id="{anchor}"' in html)


rustdoc, *pages = map(Path, sys.argv[1:])
links = [(page, link) for page in pages for link in LINK.finditer(page.read_text(encoding="utf-8"))]
dead = [f"{page}: {link[0]}" for page, link in links if not exists(rustdoc / link[1], link[2] or "")]
if dead or not links:
    sys.exit("dead links:\n" + "\n".join(dead) if dead else "no page links to the API")
print(f"rustdoc: {len(links)} links to the API lead somewhere")
