/// <reference lib="esnext.disposable" />

export interface AttachOptions {
  /** Whether `reset` may delete the data of an attached broker. */
  allowReset?: boolean
  /** Replaces the addresses that an attached broker reports, such as for a container's mapped port. */
  bootstrapServers?: string
}

export interface Options extends AttachOptions {
  /** Topics to create, as names or as partition counts by name. */
  topics?: readonly string[] | Readonly<Record<string, number>>
  /** Broker configs, such as `{ 'auto.create.topics.enable': false }`. */
  config?: Readonly<Record<string, string | number | boolean>>
  /** The number of nodes, 1 by default. With three, topics have three replicas. */
  nodes?: number
  /** Whether to serve the schema registry. */
  schemaRegistry?: boolean
  /** Whether clients connect with TLS. The broker generates the certificates. */
  tls?: boolean
  /** The passwords of SASL users, by name. `clientConfig` logs in as the first. */
  users?: Readonly<Record<string, string>>
  /** Further flags of `minikafka dev`. */
  args?: readonly string[]
  /** The time after which a start fails, 60,000 by default. */
  startTimeoutMs?: number
  /** The URL of a running broker to use instead of starting one; see `attach`. It excludes the broker's options. */
  attach?: string
}

export interface WaitOptions {
  /** The time after which the wait fails with the broker's explanation, 30,000 by default. */
  timeoutMs?: number
}

/** Node.js's `Buffer`, or `Uint8Array` in a project without @types/node. */
export type Bytes = typeof globalThis extends { Buffer: { alloc(size: number): infer B } } ? B : Uint8Array

/** A key or value. `{ subject, json }` is encoded with the subject's latest schema, in Confluent's wire format. */
export type Data = string | Uint8Array | null | { subject: string; json: unknown }

export interface NewRecord {
  key?: Data
  value?: Data
  /** An array repeats a header. */
  headers?: Readonly<Record<string, Data | readonly Data[]>>
  /** By default, a key is hashed as by the Java client, and records without a key go to one partition. */
  partition?: number
  /** A date, or milliseconds since the epoch. */
  timestamp?: Date | number
}

/** A stored record. */
export interface KafkaRecord {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  /** Milliseconds since the epoch. */
  readonly timestamp: number
  readonly key: Bytes | null
  readonly value: Bytes | null
  /** As in KafkaJS, a repeated header has an array of values. */
  readonly headers: Record<string, Bytes | null | (Bytes | null)[]>
  /** The value as UTF-8. */
  readonly text: string | null
  /** The key as UTF-8. */
  readonly keyText: string | null
  /** The ID of the value's schema, if the schema registry can decode the value. */
  readonly schemaId: number | undefined
  /** Returns the value decoded with its schema, or else parsed as JSON. Throws if it is neither. */
  json<T = unknown>(): T
  /** Returns the key as `json` returns the value. */
  keyJson<T = unknown>(): T
}

export interface Listener {
  node: number
  name: string
  /** A security protocol, such as `SASL_SSL`. */
  protocol: string
  /** host:port. */
  address: string
}

/** Options of KafkaJS's `Kafka`. An attached broker reports no password, so add your own. */
export interface ClientConfig {
  brokers: string[]
  ssl?: true | { ca: string[] }
  sasl?: Login<'plain'> | Login<'scram-sha-256'> | Login<'scram-sha-512'>
}

export interface Login<Mechanism> {
  mechanism: Mechanism
  username: string
  password: string
}

/** The failure of an operation. If the broker responded, the message is its explanation. */
export class MiniKafkaError extends Error {
  /** The HTTP status: 400 for an invalid argument, 409 if the current state prevents it, and 504 for a timeout. */
  readonly status: number | undefined
}

/** A fault affects the requests that match all of `api`, `topic`, `partition`, `clientId`, `group` and `node`. */
export interface FaultRule {
  /** The name of a Kafka API, such as `Produce`. */
  api?: string
  topic?: string
  partition?: number
  clientId?: string
  group?: string
  node?: number
  /** The error to return instead of handling the request, such as `NOT_LEADER_OR_FOLLOWER`. */
  error?: string
  /** Whether to handle the request before returning `error`. */
  after?: boolean
  /** Closes the connection before or after handling the request. */
  disconnect?: 'before' | 'after'
  /** The node that Metadata responses report as the leader. */
  leader?: number
  delayMs?: number
  /** The maximum number of times to fire; unlimited by default. */
  times?: number
  /** The probability of firing, from 0 to 1. */
  probability?: number
}

/**
 * A fault without `probability` that never fires fails its test with `useKafka`, and otherwise makes `stop` reject.
 * Removing it prevents that.
 */
export interface Fault {
  readonly id: number
  /** Returns the number of requests that the fault has affected. */
  fired(): Promise<number>
  /** Waits until the fault has fired `times` times, or once if it is unlimited. Returns the count. */
  awaitFired(options?: WaitOptions): Promise<number>
  remove(): Promise<void>
}

/**
 * A broker or cluster on free loopback ports, with its data in a temporary directory. It does not keep this process
 * alive, and stops when this process dies.
 */
export class MiniKafka implements AsyncDisposable {
  constructor(options?: Options)
  /** Starts the broker, or waits for a start in progress. On failure, the error has the broker's message. */
  start(): Promise<this>
  /** Stops the broker, and waits until its temporary directory is removed. An attached broker continues. */
  stop(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>

  /** The comma-separated host:port of every node, for a client's `bootstrap.servers`. */
  readonly bootstrapServers: string
  /** The host:port of every node, for KafkaJS's `brokers`. */
  readonly brokers: string[]
  /** The addresses and security settings for KafkaJS, as in `new Kafka(kafka.clientConfig)`. */
  readonly clientConfig: ClientConfig
  /** Every listener of every node. */
  readonly listeners: Listener[]
  /** The URL of the first node's schema registry. Requires the option `schemaRegistry`. */
  readonly schemaRegistryUrl: string
  /** The URL of the first node's web console, which also serves /metrics. */
  readonly consoleUrl: string
  /** The URL of the test API, to which another process can `attach`, such as a test after a global setup. */
  readonly controlUrl: string
  /** The last 1,000 lines of the broker's log, also after `stop`. It is empty for an attached broker. */
  readonly log: string

  /** Creates a topic, by default with one partition. It also succeeds if such a topic exists. */
  createTopic(topic: string, options?: { partitions?: number; config?: Options['config'] }): Promise<void>
  /**
   * Writes records, as in `seed('orders', ['a pen', { key: '2', value: 'a book' }])`, and returns them. It creates a
   * missing topic. With `transaction`, the records are written in a transaction with that outcome.
   */
  seed(
    topic: string,
    records: readonly (NewRecord | Data)[] | NewRecord | Data,
    options?: { transaction?: 'commit' | 'abort' },
  ): Promise<KafkaRecord[]>
  /** Returns the topic's committed records, ordered by partition and offset. */
  records(topic: string): Promise<KafkaRecord[]>
  /** Compacts all records of a topic with `cleanup.policy=compact`, including the latest. */
  compact(topic: string): Promise<void>

  /** Waits until the topic has at least `count` committed records, and returns all of them. */
  awaitRecords(topic: string, count: number, options?: WaitOptions): Promise<KafkaRecord[]>
  /** Waits until each partition that the group subscribes to has a consumer that knows its starting position. */
  awaitAssigned(group: string, options?: WaitOptions & { topic?: string }): Promise<void>
  /** Waits until the group has committed past the last record, by default of all its topics. */
  awaitCaughtUp(group: string, options?: WaitOptions & { topic?: string }): Promise<void>

  /**
   * Fails the group's next commit of a record, plain or transactional, by evicting its sender. No event waits for the
   * clients. A group's waits fail unless its events have had their effects.
   */
  failCommit(group: string): Promise<Fault>
  /** Makes the members of a group revoke their partitions and get them again, under any assignor. */
  rebalance(group: string): Promise<Fault>
  /**
   * Removes members as if their sessions had expired, and returns their member IDs. `member` is a member ID, an
   * instance ID or a client ID. By default, all members are removed.
   */
  evict(group: string, options?: { member?: string }): Promise<string[]>
  /**
   * Evicts a group's members and rewinds its offsets, unless a transaction has committed them. The group receives the
   * `last` committed records of each partition again; by default all of them.
   */
  replay(group: string, topic: string, options?: { last?: number }): Promise<Fault>
  /** Stores the next write to a topic, or the next `times` writes, but loses the acknowledgement. */
  loseAck(topic: string, options?: { partition?: number; times?: number }): Promise<Fault>
  /** Rejects the next batch for a topic, or the next `times` batches, with an error that producers do not retry. */
  reject(topic: string, options?: { partition?: number; times?: number }): Promise<Fault>
  /** Elects another leader for a partition, by default for each partition. Requires several nodes. */
  moveLeader(
    topic: string,
    options?: { partition?: number },
  ): Promise<{ partition: number; from: number; to: number }[]>

  /**
   * Returns the probable mistakes of the clients, and their latest actions, as text. It starts at the later of `since`
   * and the last `reset`. `advanceClock` does not affect `since`.
   */
  findings(since?: Date): Promise<string>
  addFault(rule: FaultRule): Promise<Fault>
  clearFaults(): Promise<void>
  /** Advances the clock of retention, group sessions and transaction timeouts on all nodes. */
  advanceClock(ms: number): Promise<void>
  /** Empties all topics, removes all faults and starts all nodes. Running clients continue, and so do offsets. */
  reset(): Promise<void>
  /** Stops a node without a controlled shutdown, as in a crash. */
  killNode(id: number): Promise<void>
  /** Shuts a node down. Node IDs start at 1. */
  stopNode(id: number): Promise<void>
  /** Restarts a stopped or killed node. Without a majority of the controllers, it returns after 10 s. */
  startNode(id: number): Promise<void>
}

/** Starts a broker, and resolves once all nodes and topics are ready. */
export function startKafka(options?: Options): Promise<MiniKafka>

/**
 * Connects to a running broker. `stop` leaves it running, and removes the faults that this attachment added.
 *
 * @param url The control port of `minikafka dev`, by default `http://127.0.0.1:8079`, or the HTTP port of a node with
 * the test API enabled.
 */
export function attach(url?: string, options?: AttachOptions): Promise<MiniKafka>

/** Returns the path of the minikafka executable. Throws if the platform is not supported. */
export function binaryPath(): string
