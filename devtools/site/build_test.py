"""Tests that the build rejects faulty pages, and where it points links."""

import tempfile
import unittest
from pathlib import Path

from build import write_project

FILES = {
    "docs/guide.md": "# Guide\n\n## 消费者 `group.id`\n\n## Try it\n\n## Try it\n",
    "lock/lock.go": "package lock\n",
}


class BuildTest(unittest.TestCase):
    def convert(self, home, nav=("README.md", "guide.md"), project_url=""):
        """Returns the errors and the converted home page of a repository with FILES and that home page."""
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in {**FILES, "docs/README.md": home}.items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_text(text, encoding="utf-8")
        self.output = root / "project/docs"
        errors = write_project(root, {"nav": [{"Section": list(nav)}]}, project_url, root / "project")
        return "\n".join(errors), (self.output / "README.md").read_text(encoding="utf-8")

    def test_faulty_pages_are_rejected(self):
        for home, error in {
            "[a](missing.md)": "broken link: missing.md",
            "[a](../lock/missing.go)": "broken link: ../lock/missing.go",
            "![a](missing.svg)": "broken link: missing.svg",
            "[a](guide.md#try-it-2)": "has no heading #try-it-2",
            "[a](#missing)": "has no heading #missing",
            "![a](https://example.com/a.png)": "image on another host",
            "```mermaid\ngraph\n```": "Mermaid",
            "/// tab | Go\n\ntext\n\n///": "only the site could show",
            "<!-- tabs -->\n\n**Go**\n\ntext": "not closed",
            "<!-- tabs -->\n\ntext\n\n**Go**\n\n<!-- /tabs -->": "must start with its label",
            "<!-- tabs -->\n\n**Go**\n\n<!-- tabs -->": "cannot be nested",
            "<!-- /tabs -->": "follows no tab",
        }.items():
            with self.subTest(home):
                self.assertIn(error, self.convert(home)[0])

    def test_navigation_must_match_pages(self):
        self.assertIn("docs/guide.md: missing from nav", self.convert("", nav=["README.md"])[0])
        self.assertIn("missing.md does not exist", self.convert("", nav=["*.md", "missing.md"])[0])

    def test_anchors_are_those_of_github(self):
        self.assertEqual("", self.convert("[a](guide.md#消费者-groupid) [b](guide.md#try-it-1)")[0])

    def test_bold_lines_are_labels_only_in_tabs(self):
        errors, home = self.convert("<!-- tabs -->\n\n**Go**\n\na\n\n**Java**\n\nb\n\n<!-- /tabs -->\n\n**Note**")
        self.assertEqual("", errors)
        markers = [line for line in home.splitlines() if line.startswith("///")]
        self.assertEqual(["/// tab | Go", "///", "/// tab | Java", "///"], markers)

    def test_copy_button_has_only_commands(self):
        _, home = self.convert('```console\n$ echo "a" \\\n>   b\na b\n> output\n$ true\n```\n\n```text\noutput\n```')
        self.assertIn('data-copy="echo &quot;a&quot; \\&#10;  b&#10;true"', home)
        self.assertIn("no-copy", home)
        self.assertIn('data-copy="true"', self.convert("```text\n$ true\noutput\n```")[1])

    def test_placeholder_is_shown(self):
        self.assertIn("&lt;topic&gt;", self.convert("Read <topic>.")[1])

    def test_source_links_lead_to_repository(self):
        _, home = self.convert("[a](../lock/lock.go) [b](../lock)", project_url="https://example.com/r")
        self.assertIn('href="https://example.com/r/blob/HEAD/lock/lock.go"', home)
        self.assertIn('href="https://example.com/r/tree/HEAD/lock"', home)

    def test_source_links_lead_to_copies_without_project_url(self):
        _, home = self.convert("[a](../lock/lock.go)")
        self.assertIn('href="repository/lock/lock.go.html"', home)
        self.assertIn("package lock", (self.output / "repository/lock/lock.go.md").read_text())


if __name__ == "__main__":
    unittest.main()
