#!/usr/bin/env node
'use strict'

const { spawn } = require('node:child_process')
const { constants } = require('node:os')
const { binaryPath } = require('./launcher.js')

function fail(error) {
  console.error(error.message)
  process.exit(1)
}

try {
  const child = spawn(binaryPath(), process.argv.slice(2), { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
    // A terminal also sends Ctrl-C to the child, for which a second SIGINT means "exit immediately".
    // On Windows, kill() allows no cleanup.
    process.on(signal, () => process.platform === 'win32' || child.kill('SIGTERM'))
  }
  child.on('error', fail)
  child.on('exit', (code, signal) => process.exit(code ?? 128 + constants.signals[signal]))
} catch (error) {
  fail(error)
}
