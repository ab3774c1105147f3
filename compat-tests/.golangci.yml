# The linters of ../.golangci.yml, without the rules that apply only to broker code.
version: "2"
linters:
  default: none
  enable: [bodyclose, durationcheck, errorlint, govet, ineffassign, lll, makezero, misspell, nilerr, nolintlint, revive, staticcheck, unconvert, unused, wastedassign]
  settings:
    errorlint: { comparison: true, asserts: true, errorf: true }
    lll: { line-length: 120, tab-width: 4 }
    nolintlint: { require-explanation: true, require-specific: true }
    revive:
      rules: [{name: exported}, {name: package-comments}, {name: context-as-argument}, {name: error-naming}, {name: early-return}, {name: receiver-naming}]
  exclusions:
    rules:
      # Lines may exceed the limit for one long string literal, or in a table of strings.
      - { linters: [lll], source: '^\s*[^"`]{0,40}("([^"\\]|\\.){60,}"|`[^`]{60,}`)[^"`]{0,12}$' }
      - { linters: [lll], source: '^\s*"([^"\\]|\\.)*": +["`].*["`]( \+|,)$' }
formatters:
  enable: [gofmt, goimports]
