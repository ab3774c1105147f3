package main

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
)

// wheelPlatforms maps GOOS/GOARCH to the platform tags of a wheel. The static binary suits both glibc and musl.
func wheelPlatforms() map[string]string {
	return map[string]string{
		"linux/amd64":   "manylinux2014_x86_64.musllinux_1_1_x86_64",
		"linux/arm64":   "manylinux2014_aarch64.musllinux_1_1_aarch64",
		"darwin/amd64":  "macosx_12_0_x86_64",
		"darwin/arm64":  "macosx_12_0_arm64",
		"windows/amd64": "win_amd64",
		"windows/arm64": "win_arm64",
	}
}

// pythonVersion converts X.Y.Z-dev.TIME.gCOMMIT to X.Y.Z.devTIME+gCOMMIT (PEP 440).
func pythonVersion(version string) string {
	release, development, ok := strings.Cut(version, "-dev.")
	if !ok {
		return version
	}
	time, local, ok := strings.Cut(development, ".")
	if !ok {
		time, local = "0", development
	}
	return release + ".dev" + time + "+" + local
}

const wheelMetadata = `Metadata-Version: 2.1
Name: minikafka
Version: %s
Summary: A Kafka-compatible broker for tests, without Docker or Java
License: Apache-2.0
Requires-Python: >=3.14
Classifier: Framework :: Pytest
Classifier: Typing :: Typed
Description-Content-Type: text/markdown

%s`

const wheelEntryPoints = `[console_scripts]
minikafka = minikafka.__main__:main

[pytest11]
minikafka = minikafka.pytest_plugin
`

// buildPython returns a wheel (PEP 427) for each program.
func buildPython(version string, programs []program) (files, error) {
	sources, err := readFiles("packaging/python", "minikafka/*.py", "minikafka/py.typed", "README.md")
	if err != nil {
		return nil, err
	}
	version = pythonVersion(version)
	metadata := fmt.Appendf(nil, wheelMetadata, version, sources["README.md"])
	delete(sources, "README.md")
	info := "minikafka-" + version + ".dist-info/"
	results := files{}
	for _, p := range programs {
		platforms := wheelPlatforms()[p.os+"/"+p.arch]
		description := []byte("Wheel-Version: 1.0\nGenerator: minikafka\nRoot-Is-Purelib: false\n")
		for platform := range strings.SplitSeq(platforms, ".") {
			description = fmt.Appendf(description, "Tag: py3-none-%s\n", platform)
		}
		wheel := files{"minikafka/" + p.os + "-" + p.arch + "/" + p.name: p.binary}
		wheel.add("", sources)
		wheel.add(info, files{"METADATA": metadata, "WHEEL": description, "entry_points.txt": []byte(wheelEntryPoints)})
		wheel.add(info+"licenses/", p.licenses)
		var record []byte
		for _, name := range wheel.names() {
			sum := sha256.Sum256(wheel[name])
			record = fmt.Appendf(record, "%s,sha256=%s,%d\n",
				name, base64.RawURLEncoding.EncodeToString(sum[:]), len(wheel[name]))
		}
		wheel[info+"RECORD"] = fmt.Appendf(record, "%sRECORD,,\n", info)
		if results["minikafka-"+version+"-py3-none-"+platforms+".whl"], err = wheel.toZip(); err != nil {
			return nil, err
		}
	}
	return results, nil
}
