package main

import (
	"encoding/json"
	"maps"
	"strings"
)

// buildNode returns the npm package minikafka, and a package with the binary of each program.
func buildNode(version string, programs []program) (files, error) {
	sources, err := readFiles("packaging/node", "package.json", "*.js", "*.mjs", "*.d.ts", "README.md")
	if err != nil {
		return nil, err
	}
	results := files{}
	pack := func(archive string, manifest map[string]any, contents ...files) (err error) {
		// The names are not registered yet; see docs/releasing.md.
		maps.Copy(manifest, map[string]any{"version": version, "license": "Apache-2.0", "private": true})
		all := files{}
		for _, content := range contents {
			all.add("package/", content)
		}
		if all["package/package.json"], err = json.MarshalIndent(manifest, "", "  "); err == nil {
			results[archive], err = all.toTarGzip()
		}
		return err
	}

	prefix := "minikafka_" + version + "_npm"
	dependencies := map[string]string{}
	for _, p := range programs {
		system, cpu := strings.Replace(p.os, "windows", "win32", 1), strings.Replace(p.arch, "amd64", "x64", 1)
		name, archive := "@minikafka/"+system+"-"+cpu, prefix+"_"+p.os+"_"+p.arch+".tgz"
		// npm looks for this file beside the main archive. A version would make it ask the public registry.
		dependencies[name] = "file:" + archive
		manifest := map[string]any{"name": name, "os": []string{system}, "cpu": []string{cpu}, "preferUnplugged": true}
		if err := pack(archive, manifest, files{p.name: p.binary}, p.licenses); err != nil {
			return nil, err
		}
	}
	// The order of the conditions in exports is significant, so the fields must not be decoded.
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(sources["package.json"], &fields); err != nil {
		return nil, err
	}
	manifest := map[string]any{"optionalDependencies": dependencies}
	for name, value := range fields {
		manifest[name] = value
	}
	return results, pack(prefix+".tgz", manifest, sources, programs[0].ownLicenses())
}
