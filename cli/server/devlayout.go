package server

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"minikafka/cli/project"
	"minikafka/config"
	"minikafka/internal/spec/topics"
)

// devVoterCount returns the number of controllers in a development cluster. Two voters would
// tolerate no more failures than one.
func devVoterCount(nodes int) int {
	if nodes < 3 {
		return 1
	}
	return 3
}

func nodeSubdir(dataDir string, id int) string {
	return filepath.Join(dataDir, "node"+strconv.Itoa(id))
}

func (s *devFlags) nodeDir(id int) string {
	if !s.hasNodeDirs {
		return s.dataDir
	}
	return nodeSubdir(s.dataDir, id)
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// storedNodes returns the number of nodes of the cluster in the subdirectories of dataDir, or 0.
func storedNodes(dataDir string) int {
	nodes := maxDevNodes
	for nodes > 0 && !fileExists(nodeSubdir(dataDir, nodes)) {
		nodes--
	}
	// The third node's directory may have been deleted. Only a single voter lists the voters in this file.
	state, err := os.ReadFile(filepath.Join(nodeSubdir(dataDir, 1), topics.ClusterMetadataDir, "quorum-state"))
	if err == nil && !bytes.Contains(state, []byte("currentVoters")) {
		return max(nodes, 3)
	}
	return nodes
}

// chooseLayout completes dataDir, nodes and hasNodeDirs from the existing data. A single node stores its logs
// in the data directory, and each of several nodes in a subdirectory. It fails if the flags would hide data.
func (s *devFlags) chooseLayout(base *config.Values) error {
	isValidCount := s.nodes >= 1 && s.nodes <= maxDevNodes
	if s.flags.Changed("nodes") && !isValidCount {
		return fmt.Errorf("invalid --nodes %d: must be from 1 to %d", s.nodes, maxDevNodes)
	}
	defaults := config.DevDefaults(s.dataDir)
	if dirs := config.Get(base, config.LogDirs); len(dirs) == 1 && !slices.Equal(dirs, []string{s.dataDir}) {
		s.dataDir = dirs[0]
	}
	stored := storedNodes(s.dataDir)
	if s.nodes == 0 {
		s.nodes = max(stored, 1)
	}
	s.hasNodeDirs = stored > 0 || s.nodes > 1
	if err := s.checkStoredNodes(stored); err != nil {
		return err
	}
	for _, name := range perNodeConfigs() {
		// broker.id is an alias of node.id, and is set together with it.
		if value, isSet := base.Raw(name); s.hasNodeDirs && isSet && value != defaults[name] && name != "broker.id" {
			return fmt.Errorf("%s=%s cannot apply to the %d nodes in %s; remove it", name, value, s.nodes, s.dataDir)
		}
	}
	if !s.hasRegistry(base) && fileExists(filepath.Join(s.nodeDir(1), topics.Schemas+"-0")) {
		s.notes = append(s.notes, "The data has schemas. To serve them, add --schema-registry.")
	}
	return nil
}

// checkStoredNodes returns an error if the data directory, which has stored subdirectories, needs other nodes.
func (s *devFlags) checkStoredNodes(stored int) error {
	isSingle := isFormatted(s.dataDir)
	separate := fmt.Sprintf("%s-%d-nodes", filepath.Clean(s.dataDir), s.nodes)
	if isSingle && stored > 0 {
		return fmt.Errorf(`%[1]s has the data of two clusters. Separate them, and start either one:
  mkdir %[2]q && mv %[1]q/node[1-9] %[2]q
  minikafka dev --data-dir %[1]q
  minikafka dev --data-dir %[2]q`, s.dataDir, separate)
	}
	changesQuorum := stored > 0 && devVoterCount(stored) != devVoterCount(s.nodes)
	growsSingleNode := isSingle && s.nodes > 1
	if growsSingleNode || changesQuorum || s.nodes < stored {
		return fmt.Errorf(`--nodes %[1]d does not fit the %[2]d-node cluster in %[3]s.
To serve that data, remove --nodes. To start another cluster, add --data-dir %[4]q`,
			s.nodes, max(stored, 1), s.dataDir, separate)
	}
	return nil
}

// createNodeDirs records the number of nodes of a new cluster, whose first start may be interrupted.
func (s *devFlags) createNodeDirs() error {
	if !s.hasNodeDirs || storedNodes(s.dataDir) > 0 {
		return nil
	}
	for id := s.nodes; id > 0; id-- {
		if err := os.MkdirAll(s.nodeDir(id), 0o750); err != nil {
			return err
		}
	}
	return nil
}

// defaultDataDir is relative to the working directory, which is often a Git work tree.
const defaultDataDir = project.DataDir

// ignoreInGit makes dir ignore itself in Git, so that records and the CA's key are not committed by accident. An
// existing .gitignore is kept.
func ignoreInGit(dir string) {
	file := filepath.Join(dir, ".gitignore")
	if fileExists(file) {
		return
	}
	// The broker reports a directory that it cannot write.
	_ = os.MkdirAll(dir, 0o750)
	_ = os.WriteFile(file, []byte("*\n"), 0o644) //nolint:gosec // not a secret
}
