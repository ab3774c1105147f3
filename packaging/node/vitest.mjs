import { clearInterval, setInterval } from 'node:timers'
import { afterAll, beforeAll, beforeEach } from 'vitest'
import { HOOK_TIMEOUT_MS, Suite } from './runner.js'

const FILE_POLL_MS = 50

// No hook of Vitest is sure to run last, so none stops the broker. It exits with the file's worker. A worker that
// continues with another file, as with --no-isolate, stops it here.
function stopAfterFile(suite, file) {
  const poll = setInterval(() => {
    if (file.result?.duration === undefined) return
    clearInterval(poll)
    suite.kafka.stop().catch(() => {}) // The file has been reported, so the error would fail another one.
  }, FILE_POLL_MS).unref()
}

export function useKafka(options) {
  const suite = new Suite(options)
  let isStopScheduled = false
  const finish = () => suite.reportLeftovers()
  beforeAll(async () => {
    await suite.start()
    return finish // Vitest calls it after the suite's afterAll hooks, whose waits it would otherwise end.
  }, HOOK_TIMEOUT_MS)
  beforeEach(({ task, onTestFinished }) => {
    if (!isStopScheduled) stopAfterFile(suite, task.file)
    isStopScheduled = true
    const test = suite.beginTest()
    onTestFinished(async () => {
      const report = await suite.endTest(test, task.result?.state === 'fail' ? (task.result.errors ?? []) : [])
      if (report) console.error(report)
    }, HOOK_TIMEOUT_MS)
  })
  afterAll(async () => {
    // If a later beforeAll hook fails, such as during a wait, Vitest runs no test and no function that a hook returned.
    if (!isStopScheduled) await finish()
  }, HOOK_TIMEOUT_MS)
  return suite.kafka
}
