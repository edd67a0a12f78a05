"""MkDocs hooks that turn the pages, which are written to be read in the repository, into a self-contained site.

The navigation is the list in doc/README.md. Files outside doc/ to which a page links become pages below repository/,
so the site needs no address of the repository. A warning fails the build, because mkdocs.yml sets "strict".
"""

import json
import logging
import os
import posixpath
import re
import tempfile
from html.parser import HTMLParser
from itertools import cycle
from pathlib import Path
from urllib.parse import unquote, urlsplit

from mkdocs.structure.files import File

log = logging.getLogger("mkdocs.hooks")
logging.getLogger("mkdocs").setLevel(logging.WARNING)  # otherwise it lists the pages below repository/ as unreachable

ROOT = Path(__file__).resolve().parents[2]
HOME = "doc/README.md"
OUTSIDE = "repository/"

LINK = re.compile(r"\]\(([^)#:\s]+)(#[^)\s]*)?\)")  # the target of a relative link, and its anchor
LINK_BY_FILE_NAME = re.compile(r"\[[\w/.-]+\.md\](?=\(([^)#:\s]+\.md)[#)])")
FENCE = re.compile(r"(\s*)(`{3,})(\S*) *(.*)")  # indentation, backticks, language and host
LIST_OR_TABLE = re.compile(r"[-*] |\d+\. |\|")

# HOSTS describes the tags of code blocks, as in "```sh each", that are not the name of one machine.
HOSTS = {
    "controller": "the controller",
    "each": "each machine",
    "master": "the master's machine",
    "standbys": "each standby's machine",
    "leader": "the host of Patroni's leader",
    "replica": "one replica's host",
    "replicas": "each other replica's host",
    "site-a": "each machine of site A",
    "site-b": "each machine of site B",
}

# generated has the sources of the pages below repository/ until MkDocs exits.
generated = tempfile.TemporaryDirectory(prefix="stolon-site.")


def site_path(path):
    """Returns the name that MkDocs has for a file or directory of the repository."""
    if path.startswith("doc/"):
        return path.removeprefix("doc/")
    path = OUTSIDE + re.sub(r"(^|/)\.", r"\1", path)  # web servers hide names that begin with a dot
    return path if path.endswith(".md") else path + ".md"


def resolve(page, target):
    """Returns the path in the repository to which a link on a page leads."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def source(path):
    """Returns Markdown for a path of the repository: a page itself, a list of a directory, or a file as code."""
    file = ROOT / path
    if file.is_dir():
        names = sorted(name for name in os.listdir(file) if not name.startswith("."))
        return f"# {path}\n\n" + "".join(f"- [{name}]({file.name}/{name})\n" for name in names)

    text = file.read_text(encoding="utf-8")
    if path.endswith(".md"):
        return text
    language = "sh" if text.startswith("#!") else file.suffix[1:] or file.name.lower()
    return f"# {path}\n\n``````{language}\n{text}\n``````\n"


def lines(markdown):
    """Yields each line with its kind: "text", "fence" if it opens a code block, or "code" for the block's rest."""
    backticks = None
    for line in markdown.splitlines():
        if backticks:
            yield line, "code"
            if line.strip() == backticks:
                backticks = None
        elif fence := FENCE.fullmatch(line):
            backticks = fence[2]
            yield line, "fence"
        else:
            yield line, "text"


def slugify(heading, separator):
    """Returns the anchor that GitHub gives to a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def on_config(config):
    """Makes a section of each heading of the home page, and an entry of the link that begins each list item."""
    config["mdx_configs"]["toc"]["slugify"] = slugify
    config["nav"] = [{"Home": site_path(HOME)}]
    for section in source(HOME).split("\n## ")[1:]:
        entries = [nav_entry(item) for item in re.findall(r"^- \[.*(?:\n    - \[.*)*", section, re.MULTILINE)]
        config["nav"].append({section.partition("\n")[0]: entries})


def nav_entry(item):
    """Returns the navigation for a list item: its page, or a subsection if the item has a nested list."""
    links = re.findall(r"^ *- \[(.+?)\]\((.+?)\)", item, re.MULTILINE)
    (title, page), *nested = [(title, site_path(resolve(HOME, target))) for title, target in links]
    if not nested:
        return {title: page}
    return {title: [{"Overview": page}] + [{name: path} for name, path in nested]}


def on_files(files, config):
    """Adds a page for everything outside doc/ that links lead to, directly or through other such pages."""
    for file in [file for file in files if file.src_uri.startswith("site/")]:
        files.remove(file)

    pending = []
    for file in files.documentation_pages():
        file.repository_path = "doc/" + file.src_uri
        pending.append(file.repository_path)

    while pending:
        page = pending.pop()
        text = "\n".join(line for line, kind in lines(source(page)) if kind == "text")
        for path in (resolve(page, link[1]) for link in LINK.finditer(text)):
            name = site_path(path)
            if path.startswith("doc/") or files.get_file_from_path(name) or not (ROOT / path).exists():
                continue  # MkDocs reports the links to files that don't exist
            copy = Path(generated.name, name)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(source(path), encoding="utf-8")

            file = File(name, generated.name, config["site_dir"], config["use_directory_urls"])
            file.repository_path = path
            files.append(file)
            pending.append(path)


def on_nav(nav, config, files):
    listed = {page.file.src_uri for page in nav.pages}
    for file in files.documentation_pages():
        if file.src_uri not in listed and not file.src_uri.startswith(OUTSIDE):
            log.warning(f"{file.repository_path} is missing from the navigation; add it to a list in {HOME}")


def on_page_markdown(markdown, page, config, files):
    """Translates links, the tags of code blocks, and GitHub's Markdown where Python-Markdown differs from it."""

    def relink(link):
        target = site_path(resolve(page.file.repository_path, link[1]))
        return f"]({posixpath.relpath(target, posixpath.dirname(page.file.src_uri) or '.')}{link[2] or ''})"

    def retitle(link):
        """A reader of the site sees no file names, so a link such as [ssl.md](ssl.md) gets the title of its page."""
        target = ROOT / resolve(page.file.repository_path, link[1])
        title = target.exists() and re.match(r"# (.*)", target.read_text(encoding="utf-8"))
        return f"[{title[1]}]" if title else link[0]

    result = [""]
    for line, kind in lines(markdown):
        if kind == "fence":
            indentation, backticks, language, host = FENCE.fullmatch(line).groups()
            if language == "mermaid":
                log.warning(f"{page.file.repository_path}: the site can't draw Mermaid diagrams; use an SVG file")
            title = f' title="on {HOSTS.get(host, host)}"' if host else ""
            result += ["", indentation + backticks + language + title]
        elif kind == "text":
            # Python-Markdown needs a blank line between a paragraph and a list or table.
            if LIST_OR_TABLE.match(line) and not LIST_OR_TABLE.match(result[-1].lstrip()):
                result.append("")
            result.append(LINK.sub(relink, LINK_BY_FILE_NAME.sub(retitle, line)))
        else:
            result.append(line)
    return "\n".join(result)


def on_page_content(html, page, config, files):
    """Gives each cell of a table the title of its column, which style.css shows on narrow screens."""

    def label(table):
        titles = cycle(re.sub(r"<.*?>|\"", "", title) for title in re.findall(r"<th\b.*?>(.*?)</th>", table[0]))
        return re.sub(r"<td\b", lambda _: f'<td data-column="{title}"' if (title := next(titles)) else "<td", table[0])

    return re.sub(r"<table>.*?</table>", label, html, flags=re.DOTALL)


class Document(HTMLParser):
    """The anchors of an HTML file, its links, and the resources that a browser loads with it."""

    def __init__(self, file):
        super().__init__()
        self.anchors, self.links, self.resources = {""}, set(), set()
        self.feed(file.read_text(encoding="utf-8"))

    def handle_starttag(self, tag, attrs):
        attrs = dict(attrs)
        self.anchors.add(attrs.get("id"))
        url = attrs.get("href") or attrs.get("src")
        if url and attrs.get("rel") != "canonical":
            (self.links if tag == "a" else self.resources).add(url)


def on_post_build(config):
    site = Path(config["site_dir"]).resolve()
    exclude_sources_from_search(site)
    check_links(site)


def exclude_sources_from_search(site):
    """Removes the copies of source files from the search index, which each visitor's browser has to load."""

    def is_source(entry):
        path = urlsplit(entry["location"]).path
        page = path.removeprefix(OUTSIDE).replace("index.html", "README.html").removesuffix(".html") + ".md"
        return path.startswith(OUTSIDE) and not (ROOT / page).exists()

    file = site / "search/search_index.json"
    index = json.loads(file.read_text(encoding="utf-8"))
    index["docs"] = [entry for entry in index["docs"] if not is_source(entry)]
    file.write_text(json.dumps(index), encoding="utf-8")


def check_links(site):
    """Checks the links and anchors of the finished site, and that it loads nothing from another host."""
    documents = {file: Document(file) for file in site.rglob("*.html") if file.name != "404.html"}
    for file, document in documents.items():
        name = file.relative_to(site)
        for url in sorted(document.links | document.resources):
            parts = urlsplit(url)
            if parts.scheme or parts.netloc:
                if url in document.resources:
                    log.warning(f"{name} loads {url} from another host")
                continue

            target = (file.parent / unquote(parts.path)).resolve() if parts.path else file
            if not target.exists():
                log.warning(f"{name} links to {url}, which doesn't exist")
            elif target in documents and unquote(parts.fragment) not in documents[target].anchors:
                log.warning(f"{name} links to {url}, but there is no such heading")
