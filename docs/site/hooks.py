"""Makes a site of the repository's Markdown files as they are. Pages keep their paths, so the same links work in both places.

Each warning fails the build. MkDocs checks links between pages and their anchors. This file checks links to other files of the
repository, and that every page is at most three clicks away from the README. It also redirects the addresses of removed pages
and moved sections.
"""

import json
import logging
import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File, Files
from mkdocs.utils import write_file

ROOT = Path(__file__).resolve().parents[2]
PUBLISHED = ["*.md", "docs/**/*.md", "docs/**/*.png", "docs/**/*.svg", "docs/site/*.css",
             "charts/kuberaft/README.md", "charts/kuberaft/icon.svg"]
INDEX = "docs/README.md"
CONTRIBUTING = "CONTRIBUTING.md"
CLICKS_MAX = 3
# Removed pages, and the page that replaces each. GitHub has no redirects, so one that is still linked stays there as a stub.
REDIRECTS = {
    "docs/found-bugs.md": "docs/contribute/simulator.md",
    "docs/etcd-corners.md": "docs/etcd.md",
    "docs/operations.md": "docs/backup.md",
    "docs/kubernetes-backup.md": "docs/backup.md",
    "docs/follow.md": "docs/live-migration.md",
    "docs/memory.md": "docs/disk.md",
    "docs/page.md": "docs/start/web-ui.md",
    "docs/scaling.md": "docs/reference/capacity.md",
    "docs/parity.md": "docs/contribute/hashicorp-raft.md",
    "docs/measured/page.md": "docs/start/web-ui.md",
    "docs/measured/clients.md": "docs/develop/rust-client.md",
    "docs/measured/cores.md": "docs/sizing.md",
    "docs/measured/costly.md": "docs/guarantees.md",
    "docs/measured/disk.md": "docs/disk.md",
    "docs/measured/follow.md": "docs/live-migration.md",
    "docs/measured/growth.md": "docs/sizing.md",
    "docs/measured/kwok.md": "docs/performance.md",
    "docs/measured/pods.md": "docs/disk.md",
    "docs/measured/profile.md": "docs/performance.md",
    "docs/measured/repair.md": "docs/repair.md",
    "docs/measured/tail.md": "docs/performance.md",
    "docs/measured/tenants.md": "docs/security.md",
    "docs/measured/top.md": "docs/repair/slow.md",
    "docs/measured/web-ui.md": "docs/start/web-ui.md",
}
# Pages that left the top of docs/, by their folder.
FOLDERS = {
    "start": "tour concepts web-ui scenarios",
    "install": "production",
    "move-from-etcd": "from-etcd migration etcd-replace",
    "develop": "api etcd-recipes rust-client",
    "operate": "dashboard load-balancers tuning",
    "protect-data": "standby",
    "repair": "down slow sick full recovery fix-standby fix-backups",
    "reference": "commands routes etcd-flags capacity tested chaos glossary early-releases",
    "contribute": "decisions testing simulator benchmarks releases hashicorp-raft",
}
REDIRECTS |= {f"docs/{name}.md": f"docs/{folder}/{name}.md" for folder, names in FOLDERS.items() for name in names.split()}
STUB = "# Moved\n"
# Released alerts and findings link to these stubs. Each has one link, to the section that is its runbook.
RUNBOOKS = "docs/runbooks/*.md"
# Sections that left a page which still exists: by page and old anchor, the new address relative to docs/.
MOVED = {
    "docs/etcd.md": {
        "from-an-etcd-to-kuberaft": "move-from-etcd/migration.md",
        "with-a-snapshot": "move-from-etcd/migration.md#with-a-snapshot",
        "with-a-mirror": "move-from-etcd/migration.md#with-a-mirror",
        "etcds-own-suites": "reference/tested.md#etcds-own-suites",
    },
    "docs/move-from-etcd/etcd-replace.md": {
        "migrating-in-place": "move-from-etcd/migration.md#in-place",
        "going-back": "move-from-etcd/migration.md#going-back",
        "a-kubeadm-control-plane": "move-from-etcd/migration.md#a-kubeadm-control-plane",
        "etcds-own-tests": "reference/tested.md#etcds-own-suites",
    },
    "docs/helm-dependency.md": {"what-is-tested": "reference/tested.md#other-charts"},
    "docs/kubernetes.md": {
        "backups": "backup.md#scheduled-backups",
        "to-an-object-store": "backup.md#to-an-object-store",
        "into-an-existing-release": "backup.md#into-an-existing-release",
        "archive": "archive.md#on-kubernetes",
        "restore-to-a-point-in-time": "archive.md#restore-to-a-point-in-time",
        "encryption": "backup.md#encryption",
        "copied-volumes": "repair/recovery.md#copied-volumes",
        "tls": "tls.md#in-kubernetes",
        "measured": "measured/kubernetes.md",
    },
    "docs/backup.md": {
        "data-of-etcd": "move-from-etcd/migration.md",
        "recovery-after-the-loss-of-a-majority": "repair/recovery.md",
        "an-entry-that-cannot-be-applied": "repair/recovery.md#an-entry-that-cannot-be-applied",
        "recovery-in-kubernetes": "repair/recovery.md#on-kubernetes",
        "a-namespace-or-volume-that-was-copied": "repair/recovery.md#copied-volumes",
        "logs-descriptors-liveness": "troubleshooting.md#logs",
        "a-report-of-a-bug": "troubleshooting.md#reporting-a-bug",
        "special-cases-of-a-backup": "backup.md#backup",
        "files-and-pipes": "backup.md#backup",
        # These come from kubernetes-backup.md, whose redirect keeps the anchor.
        "backups": "backup.md#scheduled-backups",
        "archive": "archive.md#on-kubernetes",
        "restore-to-a-point-in-time": "archive.md#restore-to-a-point-in-time",
    },
    "docs/develop/api.md": {
        "event-streams": "reference/routes.md#get-v1events",
        "room-for-leases": "limits.md#room-for-leases",
        "room-for-outcomes": "limits.md#room-for-outcomes",
        "slow-clients": "limits.md#slow-clients",
        "http2-streams": "limits.md#http2-streams",
    },
    "docs/archive.md": {"encryption": "backup.md#encryption"},
    "docs/compatibility.md": {
        "converting-format-5": "reference/early-releases.md#converting-formats-5-and-6",
        "rolling-back-below-level-7": "reference/early-releases.md#rolling-back-below-level-7",
        "from-feature-level-3": "reference/early-releases.md#from-feature-level-3",
        "from-feature-level-0": "reference/early-releases.md#from-feature-level-0",
        "continuing-an-archive-of-format-1": "reference/early-releases.md#continuing-an-archive-of-format-1",
        "converting-formats-5-and-6": "reference/early-releases.md#converting-formats-5-and-6",
        "migrating-format-2": "reference/early-releases.md#migrating-format-2",
        "comments-in-the-peer-secret-file": "reference/early-releases.md#comments-in-the-peer-secret-file",
        "the-rust-api": "contribute/releases.md#the-rust-api",
        "the-rust-client": "develop/rust-client.md#other-import-paths",
        "recording-a-release": "contribute/releases.md#recording-a-release",
        "from-any-010": "reference/early-releases.md#from-any-010",
        "formats": "compatibility.md#which-version-you-have",
    },
    "docs/reference/capacity.md": {
        "members": "sizing.md#members",
        "keys": "sizing.md#sizing-a-member",
        "clients": "sizing.md#clients",
        "cores": "sizing.md#cores",
        "watchers": "sizing.md#watchers",
        "sharding": "sizing.md#beyond-one-cluster",
    },
    "docs/disk.md": {
        "sizing-a-volume": "sizing.md#sizing-a-volume",
        "the-worst-case": "sizing.md#sizing-a-volume",
        "sizing-a-member": "sizing.md#sizing-a-member",
    },
    "docs/operate/tuning.md": {"choosing-machines": "sizing.md#choosing-machines", "measuring-a-cluster": "sizing.md#measuring-a-cluster"},
    # These come from follow.md, whose redirect keeps the anchor.
    "docs/live-migration.md": {
        "phases": "protect-data/standby.md#phases",
        "when-copying-pauses-or-stops": "protect-data/standby.md#when-copying-pauses-or-stops",
        "behind-a-fence": "protect-data/standby.md#behind-a-fence",
        "forwarded-requests": "live-migration.md#2-move-the-clients",
        "the-promotion": "live-migration.md#3-promote",
    },
    "docs/develop/rust-client.md": {"tls-and-credentials": "develop/rust-client.md#connecting", "common-tasks": "develop/rust-client.md#watches-and-caches"},
    "docs/repair/recovery.md": {"recovering-from-a-script": "cli.md#the-report-of-recover"},
    "docs/repair.md": {"guards": "repair.md#a-repair-is-blocked"},
    "docs/contribute/simulator.md": {"a-follower": "contribute/simulator.md#a-secondary", "results": "contribute/simulator.md#regular-runs"},
    "docs/start/web-ui.md": {"development": "contribute/testing.md#the-web-ui"},
    "docs/tls.md": {"upgrading-members-that-know-no-comments": "reference/early-releases.md#comments-in-the-peer-secret-file"},
}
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


def redirects():
    """Returns the new page and anchor for each removed page and each stub of a runbook. The anchor is empty, or begins with `#`."""
    found = {old: (new, "") for old, new in REDIRECTS.items()}
    for path in ROOT.glob(RUNBOOKS):
        stub = path.relative_to(ROOT).as_posix()
        [(target, anchor)] = [link for link in LINK.findall(read(stub)) if link[0]]
        found[stub] = (resolve(stub, target), anchor)
    return found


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


def site_file(path, config):
    return File(path, str(ROOT), config.site_dir, config.use_directory_urls)


def on_files(files, config):
    paths = sorted(path.relative_to(ROOT).as_posix() for pattern in PUBLISHED for path in ROOT.glob(pattern))
    redirected = redirects()
    paths = [path for path in paths if path not in redirected]
    check_clicks({path for path in paths if path.endswith(".md")})
    of_theme = [file for file in files if file.src_dir != config.docs_dir]
    return Files(of_theme + [site_file(path, config) for path in paths])


def on_page_content(html, page, config, **_):
    """Adds a script that follows the anchors of moved sections, which a server never sees."""
    urls = {}
    for old, new in MOVED.get(page.file.src_uri, {}).items():
        path, mark, anchor = new.partition("#")
        urls[f"#{old}"] = site_file(f"docs/{path}", config).url_relative_to(page.file) + mark + anchor
    script = f"<script>{{ const url = {json.dumps(urls)}[location.hash]; if (url) location.replace(url); }}</script>"
    return html + script if urls else html


def on_post_build(config):
    write_redirects(config)
    check_redirects(config)


def check_redirects(config):
    """Follows each old address through the built site."""
    def built(page):
        path = Path(site_file(page, config).abs_dest_path)
        return path.read_text(encoding="utf-8") if path.exists() else ""

    for old, (new, anchor) in redirects().items():
        if anchor and f' id="{anchor[1:]}"' not in built(new):
            log.warning(f"{old} leads to {new}{anchor}, which does not exist")
        url = re.search(r'content="0; url=([^"#]+)', built(old))
        if not url or posixpath.normpath(site_file(old, config).url + url[1]) != site_file(new, config).url.rstrip("/"):
            log.warning(f"the site has no redirect from {old} to {new}")
    for page, sections in MOVED.items():
        for old, new in sections.items():
            path, _, anchor = new.partition("#")
            if f'"#{old}": ' not in built(page) or f' id="{old}"' in built(page):
                log.warning(f"{page}#{old} is not redirected, or still exists")
            if (f' id="{anchor}"' if anchor else "<h1") not in built(f"docs/{path}"):
                log.warning(f"{page}#{old} is redirected to {new}, which does not exist")


def write_redirects(config):
    """Writes a redirect at the address of each removed page."""
    for old, (new, anchor) in redirects().items():
        is_still_a_page = old in REDIRECTS and (ROOT / old).exists() and not read(old).startswith(STUB)
        if is_still_a_page or not (ROOT / new).exists():
            log.warning(f"cannot redirect {old} to {new}: the first must be gone or a stub, and the second must exist")
            continue
        source = site_file(old, config)
        url = site_file(new, config).url_relative_to(source) + anchor
        html = f'<!doctype html><meta http-equiv="refresh" content="0; url={url}"><title>Moved</title><a href="{url}">Moved</a>\n'
        if not anchor:
            # Unlike the refresh, a script keeps the reader's anchor.
            html += f"<script>location.replace({json.dumps(url)} + location.hash)</script>\n"
        write_file(html.encode(), source.abs_dest_path)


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
    redirected = redirects()

    def link(found):
        path = found[1] and resolve(here, found[1])
        if not path:
            return found[0]
        if not (ROOT / path).exists():
            log.warning(f"{here} links to {path}, which does not exist")
        elif path in redirected or path == posixpath.dirname(RUNBOOKS):
            log.warning(f"{here} links to {path}, which only points elsewhere: link to the section itself")
        target = posixpath.relpath(path, posixpath.dirname(here) or ".") if path in files.src_uris else REPOSITORY + path
        return f"]({target}{found[2] or ''})"

    # What a block of commands needs is a comment on GitHub, and a caption here.
    markdown = re.sub(r"<!-- needs: (.+) -->\n(?= *```)", r"*Needs \1.*\n\n", markdown)
    return LINK.sub(link, "\n".join(separate_lists(markdown)))
