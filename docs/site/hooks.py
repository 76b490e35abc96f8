"""Makes a site of the repository's Markdown files as they are. Pages keep their paths, so the same links work in both places.

Each warning fails the build. MkDocs checks links between pages and their anchors. This file checks links to other files of the
repository, and that every page is at most three clicks away from the README.
"""

import logging
import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File, Files

ROOT = Path(__file__).resolve().parents[2]
PUBLISHED = ["*.md", "docs/**/*.md", "docs/**/*.png", "docs/site/*.css", "bench/*.md", "bench/results/*", "crates/*/*.md",
             "tests/*.md", "tests/fixtures/README.md",
             "charts/kuberaft/README.md", "charts/kuberaft/icon.svg"]
INDEX = "docs/README.md"
CONTRIBUTING = "CONTRIBUTING.md"
CLICKS_MAX = 3
REPOSITORY = "https://github.com/kuberaft/kuberaft/blob/main/"
# Code, which stays as it is, or the target of a link with its anchor.
LINK = re.compile(r"(?s:```.*?```)|`[^`]*`|\]\(([^)#\s]+)(#[^)\s]*)?\)")

log = logging.getLogger("mkdocs.hooks")


def resolve(page, target):
    """The path in the repository that a link of this page leads to; `None` for other sites."""
    if target.startswith(REPOSITORY):
        return target.removeprefix(REPOSITORY)
    return None if ":" in target else posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def read(page):
    return (ROOT / page).read_text(encoding="utf-8")


def listed(page, text):
    """Returns the pages in the first column of the tables in `text`, which is part of `page`, as entries of the navigation."""
    links = re.findall(r"\[([^]]+)\]\(([^)]+\.md)\)", " ".join(re.findall(r"^\|([^|]*)", text, re.MULTILINE)))
    return [{name: resolve(page, to)} for name, to in links]


def on_config(config):
    """The navigation is the index, by its headings, and then the pages for contributors."""
    config.nav = [{"Overview": "README.md"}, {"All pages": INDEX}]
    for shelf in read(INDEX).split("\n## ")[1:]:
        config.nav.append({shelf.splitlines()[0]: listed(INDEX, shelf)})
    config.nav.append({"Contribute": [{"Contributing": CONTRIBUTING}, *listed(CONTRIBUTING, read(CONTRIBUTING))]})


def on_files(files, config):
    paths = sorted(path.relative_to(ROOT).as_posix() for pattern in PUBLISHED for path in ROOT.glob(pattern))
    check_clicks({path for path in paths if path.endswith(".md")})
    of_theme = [file for file in files if file.src_dir != config.docs_dir]
    return Files(of_theme + [File(path, str(ROOT), config.site_dir, config.use_directory_urls) for path in paths])


def check_clicks(pages):
    reached = {"README.md"}
    for _ in range(CLICKS_MAX):
        reached |= pages & {resolve(page, target) for page in reached for target, _ in LINK.findall(read(page)) if target}
    for page in sorted(pages - reached):
        log.warning(f"{page} is not within {CLICKS_MAX} clicks of README.md: add it to {INDEX}")


def separate_lists(markdown):
    """Yields the lines, and an empty one between a paragraph and a list. GitHub needs none there, but MkDocs does."""
    in_code = in_list = False
    for line in markdown.splitlines():
        in_code ^= line.lstrip().startswith("```")
        is_item = not in_code and bool(re.match(r"(-|\d+\.) ", line))
        if is_item and not in_list:
            yield ""
        in_list = is_item or in_list and bool(line)
        yield line


def on_page_markdown(markdown, page, files, **_):
    here = page.file.src_uri

    def link(found):
        path = found[1] and resolve(here, found[1])
        if not path:
            return found[0]
        if not (ROOT / path).exists():
            log.warning(f"{here} links to {path}, which does not exist")
        target = posixpath.relpath(path, posixpath.dirname(here) or ".") if path in files.src_uris else REPOSITORY + path
        return f"]({target}{found[2] or ''})"

    # What a block of commands needs is a comment on GitHub, and a caption here.
    markdown = re.sub(r"<!-- needs: (.+) -->\n(?= *```)", r"*Needs \1.*\n\n", markdown)
    return LINK.sub(link, "\n".join(separate_lists(markdown)))
