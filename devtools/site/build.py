"""Builds the documentation site into bin/site; run it with `make site`. See docs/design/packaging.md."""

import html
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

from pages import DOCS, Converter, site_path

HERE = Path(__file__).resolve().parent
# The search omits this section, which is for contributors, to keep the index small.
UNSEARCHED_SECTION = "Internals"


def expand_nav(entries, unlisted, errors):
    """Returns the entries with their patterns expanded and without empty sections.

    It removes the pages that it lists from unlisted, a set of paths relative to docs.
    """
    expanded = []
    for entry in entries:
        if isinstance(entry, dict):
            [(title, content)] = entry.items()
            is_section = isinstance(content, list)
            children = expand_nav(content if is_section else [content], unlisted, errors)
            if children:
                expanded.append({title: children if is_section else children[0]})
            continue
        matches = sorted(path for path in unlisted if Path("/", path).match("/" + entry))
        if not matches and "*" not in entry:
            errors.append(f"devtools/site/site.yml: {entry} does not exist or is listed twice")
        unlisted.difference_update(matches)
        expanded += matches
    return expanded


def nav_pages(nav):
    """Returns the paths in a part of the expanded navigation, in order."""
    if isinstance(nav, str):
        return [nav]
    return [path for child in (nav.values() if isinstance(nav, dict) else nav) for path in nav_pages(child)]


def write_project(root, config, project_url, project):
    """Writes a Zensical project to the directory project, expands the config's nav, and returns the errors."""
    converter = Converter(root, project_url)
    converter.run()
    errors = converter.errors
    unlisted = {str(site_path(path)) for path in converter.pages if path.is_relative_to(DOCS) and path.suffix == ".md"}
    config["nav"] = expand_nav(config["nav"], unlisted, errors)
    for path in sorted(unlisted):
        # The index of a directory is generated, and need not be listed.
        if (root / DOCS / path).exists():
            errors.append(f"{DOCS / path}: missing from nav in devtools/site/site.yml")
    if project_url:
        config["extra"] = {"social": [{"icon": "fontawesome/brands/github", "link": project_url}]}

    searched = nav_pages([section for section in config["nav"] if UNSEARCHED_SECTION not in section])
    for path, page in converter.pages.items():
        is_searched = str(site_path(path)) in searched
        metadata = {"title": html.escape(page.title, quote=False), "search": {"exclude": not is_searched}}
        file = project / "docs" / site_path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"---\n{yaml.safe_dump(metadata)}---\n\n{page.text}\n", encoding="utf-8")
    for path in converter.images:
        file = project / "docs" / site_path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(root / path, file)
    shutil.copy(HERE / "site.css", project / "docs")
    (project / "mkdocs.yml").write_text(yaml.safe_dump(config), encoding="utf-8")
    return errors


def library_licenses():
    """Returns the licenses of the search's libraries as JavaScript comments, which their copies must include."""
    comments = b""
    for name in json.loads((HERE / "package.json").read_bytes())["dependencies"]:
        [file] = (HERE / "node_modules" / name).glob("LICENSE*")
        comments += b"/*! %s\n%s*/\n" % (name.encode(), file.read_bytes())
    return comments


def install_search(site):
    """Replaces the theme's search worker with search.js, and removes the course's code listings from the index."""
    [worker] = site.glob("assets/javascripts/workers/search.*.js")
    bundle = subprocess.check_output([HERE / "node_modules/.bin/esbuild", "--bundle", "--minify", HERE / "search.js"])
    worker.write_bytes(library_licenses() + bundle)
    index = json.loads((site / "search.json").read_bytes())
    for item in index["items"]:
        if item["location"].startswith("learn/course/"):
            item["text"] = re.sub(r"(?s)<pre>.*?</pre>", "", item["text"])
    (site / "search.json").write_text(json.dumps(index, ensure_ascii=False), encoding="utf-8")


def mark_chinese_pages(site):
    """Declares the language of the Chinese pages, because Zensical has a setting for only one."""
    # Browsers select fonts by language.
    for file in site.glob("**/zh/*.html"):
        file.write_bytes(file.read_bytes().replace(b'<html lang="en"', b'<html lang="zh-Hans"', 1))


def main():
    root = HERE.parent.parent
    project, site = root / "bin/site-source", root / "bin/site"
    shutil.rmtree(project, ignore_errors=True)
    config = yaml.safe_load((HERE / "site.yml").read_bytes())
    errors = write_project(root, config, os.environ.get("PROJECT_URL", ""), project)
    if errors:
        sys.exit("\n".join(errors))
    subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=project, check=True)
    install_search(project / "site")
    mark_chinese_pages(project / "site")
    shutil.rmtree(site, ignore_errors=True)
    (project / "site").rename(site)


if __name__ == "__main__":
    main()
