'use strict'

const { setImmediate } = require('node:timers')
const { MiniKafka } = require('./index.js')

// The broker has its own limits for a start and a stop. Jest's default of 5 s is too short for a busy CI host.
const HOOK_TIMEOUT_MS = 120_000
// A suite's tests share the broker, so the end of its log belongs to the test that has just failed.
const REPORTED_LOG_LINES = 100

// Returns a broker that the given hooks of a test runner start and stop.
function bindToSuite(options, beforeAll, afterAll) {
  const kafka = new MiniKafka(options)
  beforeAll(async () => void (await kafka.start()), HOOK_TIMEOUT_MS)
  afterAll(() => kafka.stop(), HOOK_TIMEOUT_MS)
  return kafka
}

async function formatLog(kafka) {
  await new Promise((resolve) => setImmediate(resolve)) // The last lines may still be in the pipe.
  return `Mini Kafka log:\n${kafka.log.split('\n').slice(-REPORTED_LOG_LINES).join('\n')}`
}

module.exports = { bindToSuite, formatLog }
