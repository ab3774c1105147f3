"""Converts Markdown that was written for GitHub into pages for Zensical.

Zensical's parser is not CommonMark: it misreads nested lists, code in list items and <details>. So a CommonMark parser
renders each page to HTML, and leaves only the headings and tabs to Zensical.
"""

import html
import os
import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from markdown_it import MarkdownIt
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.util import ClassNotFound

DOCS = Path("docs")
IMAGE_SUFFIXES = {".png", ".svg"}
# Any other inline tag is a placeholder, such as <topic>.
INLINE_HTML = re.compile(r"<!--|</?(br|details|kbd|sub|summary|sup)\b")
# Other renderers hide these comments, and show each tab's label as a bold line.
TABS_START, TABS_END = "<!-- tabs -->", "<!-- /tabs -->"
TAB_LABEL = re.compile(r"\*\*([^*]+)\*\*")


@dataclass
class Page:
    title: str = ""
    text: str = ""
    anchors: set[str] = field(default_factory=set)


def site_path(path):
    """Returns the path in the site's sources of a file, given its path in the repository."""
    if path.suffix != ".md" and path.suffix not in IMAGE_SUFFIXES:
        path = path.with_name(path.name + ".md")
    if path.is_relative_to(DOCS):
        return path.relative_to(DOCS)
    # Zensical skips hidden files.
    return Path("repository", *(re.sub(r"^\.", "_", part) for part in path.parts))


def session_commands(session):
    """Returns the commands of a shell session without their prompts. "$ " starts one, and "> " continues it."""
    commands, in_command = [], False
    for line in session.splitlines():
        in_command = line.startswith("$ ") or (in_command and line.startswith("> "))
        if in_command:
            commands.append(line[2:])
    return "\n".join(commands)


def copy_attributes(code, language):
    """Returns the attributes of a code block that decide what its copy button copies. Output has no button."""
    if language not in ("console", "text"):  # A session that no test can run is in a text block.
        return 'class="highlight"'
    commands = session_commands(code)
    if not commands:
        return 'class="highlight no-copy"'
    return 'class="highlight" data-copy="%s"' % html.escape(commands).replace("\n", "&#10;")


def render_code(code, language):
    try:
        body = highlight(code, get_lexer_by_name(language, stripnl=False), HtmlFormatter(nowrap=True))
    except ClassNotFound:
        body = html.escape(code, quote=False)
    return f'<div {copy_attributes(code, language)}><pre><span></span><code>{body}</code></pre></div>\n'


def protect_html(text):
    """Escapes the characters that Zensical's parser would change even in an HTML block."""
    return text.replace("\t", "&#9;").replace("`", "&#96;")


def wrap_names(table):
    """Lets the config and metric names in a table's HTML wrap after their dots and underscores."""
    return re.sub(r"<code>.*?</code>", lambda code: re.sub(r"(?<=[a-z][._])(?=[a-z])", "<wbr>", code[0]), table)


def render_inline_html(_renderer, tokens, index, _options, _env):
    tag = tokens[index].content
    return tag if INLINE_HTML.match(tag) else html.escape(tag)


def render_code_token(_renderer, tokens, index, _options, _env):
    return render_code(tokens[index].content, tokens[index].info.strip())


def top_level_blocks(tokens):
    """Yields the tokens of each block that is not nested in another."""
    start = 0
    for end, token in enumerate(tokens, 1):
        if token.level == 0 and token.nesting <= 0:
            yield tokens[start:end]
            start = end


class Converter:
    """Converts the pages in docs and the files to which they link. All paths are relative to root.

    With a project_url, links to other files than pages and images lead to the repository instead.
    """

    def __init__(self, root, project_url):
        self.root = root
        self.project_url = project_url.rstrip("/")
        self.pages = {}
        self.images = set()
        self.errors = []
        self.pending = [path.relative_to(root) for path in sorted((root / DOCS).rglob("*.md"))]
        self.anchor_links = []
        self.parser = MarkdownIt("commonmark").enable(["table", "strikethrough"])
        self.parser.add_render_rule("html_inline", render_inline_html)
        self.parser.add_render_rule("fence", render_code_token)
        self.parser.add_render_rule("code_block", render_code_token)

    def run(self):
        """Fills pages, images and errors."""
        while self.pending:
            path = self.pending.pop(0)
            if path not in self.pages:
                self.pages[path] = self.convert(path)
        for source, target, anchor in self.anchor_links:
            if anchor not in self.pages[target].anchors:
                self.errors.append(f"{source}: broken link: {target} has no heading #{anchor}")

    def convert(self, path):
        file = self.root / path
        if not file.exists():
            return self.convert_markdown(path, self.list_directory(path.parent))
        text = file.read_text(encoding="utf-8", errors="replace")
        if path.suffix == ".md":
            return self.convert_markdown(path, text)
        page = self.convert_markdown(path, f"# `{path}`")
        page.text += "\n\n" + protect_html(render_code(text, ""))
        return page

    def list_directory(self, directory):
        """Returns the Markdown of an index page for a directory that has no README.md."""
        lines = [f"# `{directory}`", ""]
        for file in sorted((self.root / directory).iterdir()):
            page = self.pages.get(directory / file.name)
            if file.suffix == ".md" and page:
                lines.append(f"- [{page.title}]({file.name})")
            elif not file.name.startswith("."):
                lines.append(f"- `{file.name}`")
        return "\n".join(lines)

    def convert_markdown(self, path, text):
        page, output, slugs = Page(), [], Counter()
        tab_count = None  # The number of labels since TABS_START, or None outside of tabs.
        tokens = self.parser.parse(text)
        for token in tokens:
            self.check_and_resolve(path, token)
        for block in top_level_blocks(tokens):
            comment = block[0].content.strip() if block[0].type == "html_block" else ""
            label = TAB_LABEL.fullmatch(block[1].content) if block[0].type == "paragraph_open" else None
            position = f"{path}:{block[0].map[0] + 1}"
            if comment == TABS_START:
                if tab_count is not None:
                    self.errors.append(f"{position}: tabs cannot be nested")
                tab_count = 0
            elif comment == TABS_END:
                if not tab_count:
                    self.errors.append(f"{position}: {TABS_END} follows no tab")
                output.append("///")
                tab_count = None
            elif label and tab_count is not None:
                output += ["///"] if tab_count else []
                output.append(f"/// tab | {label[1]}")
                tab_count += 1
            elif tab_count == 0:
                self.errors.append(f"{position}: a tab must start with its label in bold, such as **Go**")
            elif block[0].type == "heading_open":
                output.append(self.convert_heading(block, page, slugs))
            else:
                rendered = self.parser.renderer.render(block, self.parser.options, {})
                output.append(protect_html(wrap_names(rendered) if block[0].type == "table_open" else rendered))
        if tab_count is not None:
            self.errors.append(f"{path}: the last tabs are not closed with {TABS_END}")
        page.text = "\n\n".join(output)
        return page

    def convert_heading(self, block, page, slugs):
        """Returns a Markdown heading with GitHub's anchor, which it adds to the page."""
        children = block[1].children
        title = "".join(child.content for child in children if child.type in ("text", "code_inline"))
        slug = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
        anchor = f"{slug}-{slugs[slug]}" if slugs[slug] else slug
        slugs[slug] += 1
        page.anchors.add(anchor)
        page.title = page.title or title
        content = self.parser.renderer.renderInline(children, self.parser.options, {})
        escaped = re.sub(r"[\\`*_\[\]{}#]", r"\\\g<0>", content)
        return f'{"#" * int(block[0].tag[1])} {escaped} {{: id="{anchor}" }}'

    def check_and_resolve(self, path, token):
        """Reports what the site cannot show in a token, and replaces the targets of its links and images."""
        if token.type == "fence" and token.info.strip() == "mermaid":
            self.errors.append(f"{path}: Mermaid needs a script from another host; use an SVG file")
        if token.type == "inline" and re.search(r"(?m)^///", token.content):
            self.errors.append(f"{path}: only the site could show a /// marker; use {TABS_START}")
        for child in token.children or []:
            if child.type == "link_open":
                child.attrs["href"] = self.resolve(path, child.attrs["href"])
            elif child.type == "image":
                if urlsplit(child.attrs["src"]).netloc:
                    self.errors.append(f"{path}: image on another host: {child.attrs['src']}")
                child.attrs["src"] = self.resolve(path, child.attrs["src"])

    def resolve(self, source, link):
        """Returns the URL on the site for a link in source, and queues the link's target for conversion."""
        url = urlsplit(link)
        if url.scheme or url.netloc:
            return link
        target = Path(os.path.normpath(source.parent / unquote(url.path))) if url.path else source
        file = self.root / target
        if target.is_absolute() or ".." in target.parts or not file.exists():
            self.errors.append(f"{source}: broken link: {link}")
            return link
        fragment = "#" + url.fragment if url.fragment else ""
        page = target / "README.md" if file.is_dir() else target
        is_documentation = page.is_relative_to(DOCS) and page.suffix == ".md"
        if page.suffix in IMAGE_SUFFIXES:
            self.images.add(page)
        elif self.project_url and not is_documentation:
            return f"{self.project_url}/{'tree' if file.is_dir() else 'blob'}/HEAD/{quote(str(target))}{fragment}"
        else:
            self.pending.append(page)
            if fragment:
                self.anchor_links.append((source, page, unquote(url.fragment)))
        relative = os.path.relpath(site_path(page), site_path(source).parent)
        return quote(re.sub(r"\.md$", ".html", re.sub(r"(^|/)README\.md$", r"\1index.md", relative))) + fragment
