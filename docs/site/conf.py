"""Sphinx's settings. The source directory is the repository, so each page has the same path on the site."""

import sys
import tomllib
from pathlib import Path

_site = Path(__file__).resolve().parent
_manifest = tomllib.loads((_site / "../../Cargo.toml").read_text(encoding="utf-8"))
_repository = _manifest["workspace"]["package"]["repository"]
sys.path.insert(0, str(_site))

project = "Sextant"
extensions = ["myst_parser", "manual"]
root_doc = "docs/README"
source_suffix = {".md": "markdown"}
# These pages must be on the site. `manual.py` adds any other page that the index links to.
include_patterns = ["docs/**.md", "deploy/README.md", "load-tests/**.md", "ruler/pack/runbooks/*.md"]
exclude_patterns = [".*", "target", "sextant-data", "**/node_modules"]
manual_source_url = f"{_repository}/blob/main"

# Render the pages as GitHub does.
myst_gfm_only = True
myst_heading_anchors = 6
smartquotes = False
highlight_language = "none"
# Pygments does not know every language in the manual, such as LogQL.
suppress_warnings = ["misc.highlighting_failure"]

html_theme = "furo"
html_title = "Sextant"
html_theme_options = {
    "source_repository": _repository,
    "source_branch": "main",
    "top_of_page_buttons": ["edit"],
}
html_extra_path = ["index.html"]
html_static_path = ["manual.css"]
html_css_files = ["manual.css"]
html_copy_source = False
html_show_copyright = False
html_use_index = False
html_search_scorer = str(_site / "scorer.js")
