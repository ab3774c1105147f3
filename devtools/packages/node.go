package main

import (
	"encoding/json"
	"strings"
)

// buildNode returns the npm package minikafka, which contains the binary of each program.
//
// The binaries are not separate packages, because the archive could not refer to them: a version would
// resolve an unregistered name publicly, and only npm looks for a file: dependency beside the archive.
func buildNode(version string, programs []program) (files, error) {
	contents, err := readFiles("packaging/node", "package.json", "*.js", "*.mjs", "*.d.ts", "README.md")
	if err != nil {
		return nil, err
	}
	// The order of the conditions in exports is significant, so the fields must not be decoded.
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(contents["package.json"], &fields); err != nil {
		return nil, err
	}
	// The name is not registered yet; see docs/releasing.md.
	manifest := map[string]any{"version": version, "private": true}
	for name, value := range fields {
		manifest[name] = value
	}
	if contents["package.json"], err = json.MarshalIndent(manifest, "", "  "); err != nil {
		return nil, err
	}

	all := files{}
	all.add("package/", contents)
	all.add("package/", programs[0].ownLicenses())
	toNodeNames := strings.NewReplacer("windows", "win32", "amd64", "x64")
	for _, p := range programs {
		dir := "package/" + toNodeNames.Replace(p.os+"-"+p.arch) + "/"
		all[dir+p.name] = p.binary
		all.add(dir, p.licenses)
	}
	archive, err := all.toTarGzip()
	return files{"minikafka_" + version + "_npm.tgz": archive}, err
}
