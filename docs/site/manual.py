"""A Sphinx extension for pages that are written for GitHub. It never changes a source file.

It derives the navigation from the manual's index, checks every relative link, and points it at the site or the repository.
"""

from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from docutils import nodes
from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode
from myst_parser.slugs import github_slugify, unique_slug
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx.util import logging

ROOT = Path(__file__).resolve().parents[2]
INDEX = ROOT / "docs/README.md"
RUNBOOKS = ROOT / "ruler/pack/runbooks"
LOGGER = logging.getLogger(__name__)


def setup(app: Sphinx) -> None:
    app.add_config_value("manual_source_url", "", "env")
    app.connect("config-inited", include_indexed_pages)
    # Sphinx collects titles and navigation at the default priority of 500.
    for handler in (add_runbook_title, add_navigation, resolve_links):
        app.connect("doctree-read", handler, priority=100)


def include_indexed_pages(_app: Sphinx, config: Config) -> None:
    config.include_patterns += [f"{docname(page)}.md" for _, _, page in linked_pages(INDEX)]


def add_runbook_title(app: Sphinx, document: nodes.document) -> None:
    """A file of runbooks has a top-level heading for each alert, so its title comes from its link in the index."""
    page = current_page(app)
    if page.parent != RUNBOOKS:
        return
    title = next((label for _, label, target in linked_pages(INDEX) if target == page), page.stem)
    section = nodes.section("", nodes.title(text=title), *document.children, ids=["runbooks"])
    document[:] = [section]


def add_navigation(app: Sphinx, document: nodes.document) -> None:
    """Each heading of the index lists the pages that are first linked below it.

    Any other README lists the remaining pages of its directory that it links to. Sphinx warns about a page that none lists.
    """
    page = current_page(app)
    if page.name != "README.md" or page.parent == ROOT:
        return
    listed = {INDEX, page}
    if page != INDEX:
        listed.update(target for _, _, target in linked_pages(INDEX))
    sections: dict[str, list[str]] = {}
    for heading, _, target in linked_pages(page):
        if target in listed or docname(target) not in app.env.found_docs:
            continue
        if page == INDEX or target.is_relative_to(page.parent):
            listed.add(target)
            sections.setdefault(heading, []).append(docname(target))
    for heading, names in sections.items():
        next(document.findall(nodes.section)).append(
            addnodes.toctree(
                parent=app.env.docname,
                caption=heading if page == INDEX else None,
                rawcaption=heading,
                entries=[(None, name) for name in names],
                includefiles=names,
                glob=False,
                hidden=True,
            )
        )


def resolve_links(app: Sphinx, document: nodes.document) -> None:
    page = current_page(app)
    for link in document.findall(nodes.reference):
        url = link.get("refuri", "")
        target = local_target(page, url)
        if target is None:
            continue
        if not target.is_relative_to(ROOT) or not target.exists():
            LOGGER.warning("broken link: %s", url, location=link)
            continue
        anchor = urlsplit(url).fragment
        if (target / "README.md").is_file() and (anchor or docname(target / "README.md") in app.env.found_docs):
            target /= "README.md"
        if anchor and target.suffix == ".md" and unquote(anchor) not in anchors(target):
            LOGGER.warning("broken anchor: %s", url, location=link)
        if target.suffix == ".md" and docname(target) in app.env.found_docs:
            link["internal"] = True
            link["refuri"] = app.builder.get_relative_uri(app.env.docname, docname(target))
        else:
            link["refuri"] = f"{app.config.manual_source_url}/{quote(target.relative_to(ROOT).as_posix())}"
        if anchor:
            link["refuri"] += f"#{anchor}"
    for image in document.findall(nodes.image):
        if urlsplit(image["uri"]).netloc:
            LOGGER.warning("image from another host: %s", image["uri"], location=image)


def linked_pages(page: Path) -> Iterator[tuple[str, str, Path]]:
    """Yields the heading, the text and the target of each link to a Markdown file, in order."""
    heading = ""
    for node in parse(page).walk():
        if node.type == "heading":
            heading = text(node)
        elif node.type == "link":
            target = local_target(page, str(node.attrs["href"]))
            if target and target.suffix == ".md" and target.is_relative_to(ROOT):
                yield heading, text(node), target


def local_target(page: Path, url: str) -> Path | None:
    """Returns the path that a link names, or None for an absolute URL."""
    parts = urlsplit(url)
    if parts.scheme or parts.netloc:
        return None
    return (page.parent / unquote(parts.path)).resolve() if parts.path else page


@cache
def anchors(page: Path) -> set[str]:
    """Returns the anchors that GitHub gives a file's headings. MyST gives a page the same ones."""
    found: set[str] = set()
    for node in parse(page).walk():
        if node.type == "heading":
            found.add(unique_slug(github_slugify(text(node)), found))
    return found


def parse(page: Path) -> SyntaxTreeNode:
    return SyntaxTreeNode(MarkdownIt().enable("table").parse(page.read_text(encoding="utf-8")))


def text(node: SyntaxTreeNode) -> str:
    return "".join(child.content for child in node.walk() if child.type in ("text", "code_inline"))


def current_page(app: Sphinx) -> Path:
    return ROOT / f"{app.env.docname}.md"


def docname(page: Path) -> str:
    return page.relative_to(ROOT).with_suffix("").as_posix()
