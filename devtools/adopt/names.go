package main

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// names are the values that depend on where the project is published.
type names struct {
	url    string // empty before the first adoption
	module string
	image  string // without a tag
}

// parseNames validates the arguments. On GitHub, an empty image selects GitHub's registry.
func parseNames(url, image string) (names, error) {
	const (
		host    = `[a-z0-9][a-z0-9-]*(\.[a-z0-9][a-z0-9-]*)+`
		element = `[A-Za-z0-9]([\w.-]*[A-Za-z0-9])?`
	)
	to := names{url: strings.TrimSuffix(strings.TrimSuffix(url, "/"), ".git"), image: image}
	if !regexp.MustCompile(`^https://` + host + `/` + element + `/` + element + `$`).MatchString(to.url) {
		return names{}, fmt.Errorf("invalid PROJECT_URL %q: must have the form https://HOST/OWNER/NAME", url)
	}
	if regexp.MustCompile(`/v\d+$`).MatchString(to.url) {
		return names{}, fmt.Errorf("invalid PROJECT_URL %q: Go would read the name as a major version", url)
	}
	to.module = strings.TrimPrefix(to.url, "https://")

	if image == "" {
		repository, isOnGitHub := strings.CutPrefix(to.module, "github.com/")
		if !isOnGitHub {
			return names{}, fmt.Errorf("missing IMAGE: %s has no default registry; add IMAGE=REGISTRY/NAME", to.url)
		}
		to.image = "ghcr.io/" + strings.ToLower(repository)
	}
	// Podman and Kubernetes do not assume Docker Hub, so the name must include its registry.
	if !regexp.MustCompile(`^` + host + `(:\d+)?(/[a-z0-9]+((\.|__?|-+)[a-z0-9]+)*)+$`).MatchString(to.image) {
		return names{}, fmt.Errorf(
			"invalid IMAGE %q: must be a lowercase name with a registry and no tag, such as docker.io/owner/name",
			to.image)
	}
	return to, nil
}

// readNames returns the names that a source tree uses.
func readNames(tree fs.FS) (names, error) {
	var from names
	for _, source := range []struct {
		value         *string
		file, pattern string
	}{
		{&from.url, "Makefile", `(?m)^` + regexp.QuoteMeta(urlAssignment) + ` ?(\S*)$`},
		{&from.module, "go.mod", `(?m)^module (\S+)$`},
		{&from.image, chartDir + "/values.yaml", `(?m)^  repository: (\S+)$`},
	} {
		text, err := fs.ReadFile(tree, source.file)
		if err != nil {
			return names{}, err
		}
		match := regexp.MustCompile(source.pattern).FindSubmatch(text)
		if match == nil {
			return names{}, fmt.Errorf("no line of %s matches %s", source.file, source.pattern)
		}
		*source.value = string(match[1])
	}
	return from, nil
}
