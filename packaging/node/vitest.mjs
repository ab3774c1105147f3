import { afterAll, beforeAll, beforeEach } from 'vitest'
import { bindToSuite, formatLog } from './runner.js'

export function useKafka(options) {
  const kafka = bindToSuite(options, beforeAll, afterAll)
  beforeEach(({ onTestFailed }) => {
    onTestFailed(async () => console.error(await formatLog(kafka)))
  })
  return kafka
}
