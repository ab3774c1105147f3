# The linters of ../.golangci.yml, without the rules that apply only to broker code.
version: "2"
linters:
  default: none
  enable: [bodyclose, durationcheck, errorlint, govet, ineffassign, makezero, misspell, nilerr, nolintlint, revive, staticcheck, unconvert, unused, wastedassign]
  settings:
    errorlint: { comparison: true, asserts: true, errorf: true }
    nolintlint: { require-explanation: true, require-specific: true }
    revive:
      rules: [{name: exported}, {name: package-comments}, {name: context-as-argument}, {name: error-naming}, {name: early-return}, {name: receiver-naming}]
formatters:
  enable: [gofmt, goimports]
