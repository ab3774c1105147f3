// Package publishedbugs shows that the test kit exposes bugs that users of clients and frameworks
// have reported. Each test in testdata must fail with the bug's symptom on the affected version, and
// pass on the fixed one. README.md has the links.
package publishedbugs
