"""An mdBook preprocessor for the links that work in the repository, but not in the built book.

A link to a file outside of `docs` becomes its text and that file's path. A link to a `README.md`
leads to `index.html`, which is what mdBook calls that page.
"""

import json
import posixpath
import re
import sys
from functools import partial

CODE_OR_LINK = re.compile(r"(?ms)^ *```.*?^ *```$|\[([^\[\]]*)\]\(([^)#\s]+)(#[^)]*)?\)")


def rewrite(page: str, match: re.Match[str]) -> str:
    text, target, anchor = match.groups()
    if target is None or ":" in target:
        return match[0]
    path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), target))
    if not path.startswith("docs/"):
        shown = f"`{path}`" if text.strip("`") == path else f"{text} (`{path}`)"
        return f'<span class="source">{shown}</span>'
    if posixpath.basename(target) == "README.md":
        return f"[{text}]({target.removesuffix('README.md')}index.md{anchor or ''})"
    return match[0]


def visit(items: list[object]) -> None:
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            page = chapter["source_path"]
            chapter["content"] = CODE_OR_LINK.sub(partial(rewrite, page), chapter["content"])
            visit(chapter["sub_items"])


# With arguments, mdBook only asks whether its renderer is supported.
if len(sys.argv) == 1:
    _, book = json.load(sys.stdin)
    visit(book["items"])
    json.dump(book, sys.stdout)
