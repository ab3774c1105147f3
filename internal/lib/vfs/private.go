package vfs

import "io/fs"

// Private returns a view of fsys that creates files and directories without permissions for the
// group and others.
func Private(fsys FS) FS { return privateFS{fsys} }

type privateFS struct{ FS }

const ownerPermissions = 0o700

func (p privateFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	return p.FS.OpenFile(name, flag, perm&ownerPermissions)
}

func (p privateFS) Mkdir(name string, perm fs.FileMode) error {
	return p.FS.Mkdir(name, perm&ownerPermissions)
}

func (p privateFS) MkdirAll(name string, perm fs.FileMode) error {
	return p.FS.MkdirAll(name, perm&ownerPermissions)
}
