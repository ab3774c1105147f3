// Package upgrade tests the promises of docs/compatibility-policy.md against recordings of released commits.
//
// Each directory of testdata/releases is named after a commit, and has two files:
//
//   - samples.tar.gz has what the commit's binary has stored: data directories, a backup, state files and a
//     profile. With each comes the content that the same binary has reported. The current binary must report it too.
//   - names.txt lists the commit's commands, flags, configs, metrics, routes and fixture methods. Each must still
//     exist, or have an upgrade step in CHANGELOG.md.
//
// The tests need neither an old binary nor the Git history. To record a commit, run as root:
//
//	go test -C compat-tests ./features/upgrade -run TestRecord -record COMMIT
//
// Never record a commit again to make a test pass: users have its files.
package upgrade
