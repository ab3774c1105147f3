'use strict'

const { after, afterEach, before } = require('node:test')
const { bindToSuite, formatLog } = require('./runner.js')

exports.useKafka = (options) => {
  const kafka = bindToSuite(options, (hook) => before(hook), (hook) => after(hook))
  afterEach(async (t) => {
    if (t.passed) return
    for (const line of (await formatLog(kafka)).split('\n')) t.diagnostic(line)
  })
  return kafka
}
