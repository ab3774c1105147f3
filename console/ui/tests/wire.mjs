// A minimal Kafka client for a single broker, for the tests that decide when a fetch or a commit happens.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { eventually } from './cluster.mjs'

/** @type {(size: number, value: number | bigint) => Buffer} */
function int(size, value) {
  const bytes = Buffer.alloc(8)
  bytes.writeBigInt64BE(BigInt(value))
  return bytes.subarray(8 - size)
}

/** @type {(text: string) => Buffer} */
const string = text => Buffer.concat([int(2, text.length), Buffer.from(text)])

/** @type {(topic: string) => Buffer[]} */
const firstPartitionOf = topic => [int(4, 1), string(topic), int(4, 1), int(4, 0)]

/** @type {(items: Buffer[][]) => Buffer[]} */
const array = items => [int(4, items.length), ...items.flat()]

/** @type {(fields: Buffer[]) => Buffer[]} */
const bytes = fields => [int(4, Buffer.concat(fields).length), ...fields]

// These encode the short strings and arrays of a flexible version (KIP-482).
/** @type {(text: string) => Buffer} */
const compactString = text => Buffer.concat([int(1, text.length + 1), Buffer.from(text)])
/** @type {(items: Buffer[][]) => Buffer[]} */
const compactArray = items => [int(1, items.length + 1), ...items.flat()]
const noTags = int(1, 0)

/** @typedef {(key: number, version: number, errorAt: number, fields: Buffer[]) => Promise<Buffer>} Send */

/**
 * Joins a classic group as its only member, with a session that outlasts the test.
 * @type {(send: Send, group: string, topic: string, partitions: number[]) => Promise<Buffer[]>}
 * @returns The generation and the member ID, as a request has them.
 */
async function joinGroup(send, group, topic, partitions) {
  const subscription = bytes([int(2, 0), ...array([[string(topic)]]), int(4, -1)])
  const protocols = [string('consumer'), ...array([[string('range'), ...subscription]])]
  const joined = await send(11, 0, 0, [string(group), int(4, 600_000), string(''), ...protocols])
  const leaderAt = 6 + string('range').length
  const memberId = joined.subarray(leaderAt, leaderAt + 2 + joined.readInt16BE(leaderAt))
  const member = [joined.subarray(2, 6), memberId]
  const topics = array([[string(topic), ...array(partitions.map(p => [int(4, p)]))]])
  const assignment = [memberId, ...bytes([int(2, 0), ...topics, int(4, -1)])]
  await send(14, 0, 0, [string(group), ...member, ...array([assignment])])
  return member
}

/**
 * Joins a share group that reads partition 0 of a topic.
 * @param {Send} send
 * @param {string} group
 * @param {{ name: string, id: string }} topic
 */
function shareMember(send, group, topic) {
  const member = [noTags, compactString(group), compactString('worker-1')]
  let memberEpoch = 0,
    sessionEpoch = 0
  return {
    async heartbeat() {
      const topics = compactArray([[compactString(topic.name)]])
      const body = await send(76, 1, 5, [...member, int(4, memberEpoch), noTags, ...topics, noTags])
      const memberIdAt = 8
      memberEpoch = body.readInt32BE(memberIdAt + Math.max(body.readInt8(memberIdAt), 1))
    },
    /**
     * Acknowledges offset 0 with a type, if there is one, and returns the response of a fetch as text.
     * @param {number} [type] 1 accepts the record, and 2 releases it.
     */
    async fetch(type) {
      const acks = type ? [[int(8, 0), int(8, 0), ...compactArray([[int(1, type)]]), noTags]] : []
      const partitions = compactArray([[int(4, 0), ...compactArray(acks), noTags]])
      const topics = compactArray([[Buffer.from(topic.id, 'base64url'), ...partitions, noTags]])
      const limits = [sessionEpoch++, 200, 1, 1 << 16, 10, 10].map(n => int(4, n))
      const fields = [...member, ...limits, ...topics, ...compactArray([]), noTags]
      return (await send(78, 1, 5, fields)).toString()
    },
  }
}

/** @param {string} address The broker's host:port. */
export async function connectClient(address, clientId = 'job') {
  const [host, port] = address.split(':')
  const socket = connect(Number(port), host)
  await once(socket, 'connect')
  socket.on('error', () => {
    /* A failed test stops the broker first. */
  })
  /**
   * Repeats a request until the error code at errorAt of its response is 0. A negative errorAt
   * counts from the end.
   * @type {Send}
   */
  const send = (key, version, errorAt, fields) =>
    eventually(async () => {
      const header = [int(2, key), int(2, version), int(4, 0), string(clientId)]
      const request = Buffer.concat([...header, ...fields])
      socket.write(Buffer.concat([int(4, request.length), request]))
      const [frame] = await once(socket, 'data')
      assert.equal(frame.readInt32BE(0), frame.length - 4)
      const body = frame.subarray(8)
      assert.equal(body.subarray(errorAt).readInt16BE(), 0, `error code of API ${key}`)
      return body
    })
  /** @type {(name: string, type: number) => Promise<Buffer>} */
  const findCoordinator = (name, type) => send(10, 1, 4, [string(name), int(1, type)])
  return {
    close: () => socket.destroy(),
    /**
     * Commits like a consumer that assigns its partitions itself.
     * @type {(group: string, topic: string, offset: number) => Promise<void>}
     */
    async commit(group, topic, offset) {
      await findCoordinator(group, 0)
      const noMember = [int(4, -1), string('')],
        defaultRetention = int(8, -1)
      const offsets = [...firstPartitionOf(topic), int(8, offset), string('')]
      await send(8, 2, -2, [string(group), ...noMember, defaultRetention, ...offsets])
    },
    /**
     * Returns the high watermark.
     * @type {(topic: string, offset: number, partition?: number) => Promise<number>}
     */
    async fetch(topic, offset, partition = 0) {
      const limits = [int(4, -1), int(4, 0), int(4, 1), int(4, 1 << 15), int(1, 0)]
      const partitions = array([[int(4, partition), int(8, offset), int(4, 1 << 15)]])
      const errorAt = 18 + topic.length
      const body = await send(1, 4, errorAt, [
        ...limits,
        ...array([[string(topic), ...partitions]]),
      ])
      return Number(body.readBigInt64BE(errorAt + 2))
    },
    /** @param {string} group @param {string} topic */
    async join(group, topic, partitions = [0]) {
      await findCoordinator(group, 0)
      const member = [string(group), ...(await joinGroup(send, group, topic, partitions))]
      return {
        /** @type {(offset: number, partition?: number) => Promise<Buffer>} */
        commit(offset, partition = 0) {
          const offsets = array([[int(4, partition), int(8, offset), string('')]])
          return send(8, 2, -2, [...member, int(8, -1), ...array([[string(topic), ...offsets]])])
        },
        leave: () => send(13, 0, 0, member.toSpliced(1, 1)),
      }
    },
    /** @param {string} group @param {{ name: string, id: string }} topic */
    async joinShareGroup(group, topic) {
      await findCoordinator(group, 0)
      const member = shareMember(send, group, topic)
      await member.heartbeat()
      return member
    },
    /** @param {string} id The transactional ID. */
    async initTransactions(id) {
      await findCoordinator(id, 1)
      const response = await send(22, 1, 4, [string(id), int(4, 600_000)])
      const producer = [string(id), response.subarray(6, 16)]
      return {
        /** @param {string} topic */
        begin: topic => send(24, 1, -2, [...producer, ...firstPartitionOf(topic)]),
        commit: () => send(26, 1, 4, [...producer, int(1, 1)]),
      }
    },
  }
}
