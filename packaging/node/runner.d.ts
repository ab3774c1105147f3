import type { MiniKafka, Options } from './index.js'

/**
 * Returns a broker that starts before the tests of the enclosing file or `describe` block, and stops after the file's
 * last teardown hook. A failed test shows its log and findings, and the state of each wait that was still pending.
 * To give each test an empty broker, add `beforeEach(() => kafka.reset())`.
 */
export function useKafka(options?: Options): MiniKafka
