// Runs a cluster of broker processes, and Kafka clients against it.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'

export const binary = resolve(
  process.env.MINIKAFKA_TEST_BINARY ?? join(import.meta.dirname, '../../../bin/minikafka'),
)

// privateAddress is an address other than loopback that only the tests can reach. It is undefined
// unless they run in their own network namespace; see browser.mjs.
export const privateAddress = process.env.CONSOLE_TEST_ADDRESS

// timeoutMs limits every wait. Lower it while writing a test.
export const timeoutMs = Number(process.env.CONSOLE_TEST_TIMEOUT_MS ?? 60_000)

// eventually retries check until it does not throw, and returns its result.
export async function eventually(check) {
  for (const deadline = Date.now() + timeoutMs; ; await new Promise(r => setTimeout(r, 50))) {
    try {
      return await check()
    } catch (e) {
      if (Date.now() > deadline) throw e
    }
  }
}

// The ports are below the ephemeral range, so that a stopped node can bind them again.
// No other test harness uses this range.
const firstPort = 20_000,
  endPort = 21_000
let nextPort = firstPort

const isListening = socket =>
  once(socket, 'listening').then(
    () => true,
    () => false,
  )

// reservePort reports whether a port is free, and reserves it until this process exits. As in
// internal/testutil/testport, a UDP socket marks the reservation for other processes. A TCP probe
// alone misses a node that is stopped, has not started yet, or listens on another address.
async function reservePort(port) {
  const reservation = createSocket('udp4').bind(port, '127.0.0.1').unref()
  if (!(await isListening(reservation))) {
    reservation.close()
    return false
  }
  const probe = createServer().listen(port, '127.0.0.1')
  const isFree = await isListening(probe)
  await new Promise(done => probe.close(done))
  return isFree
}

// freePorts reserves consecutive ports. It never returns a port twice.
export async function freePorts(count) {
  while (nextPort + count <= endPort) {
    const ports = Array.from({ length: count }, () => nextPort++)
    if ((await Promise.all(ports.map(reservePort))).every(Boolean)) return ports
  }
  throw new Error(`no ${count} consecutive ports are free from ${firstPort} to ${endPort - 1}`)
}

const hasExited = child => child.exitCode !== null || child.signalCode !== null

// startCluster starts nodes that are both brokers and controllers. A secure cluster has an
// authorizer and a SCRAM listener; anonymous clients and the user admin are super users. host is the
// address of the Kafka listener, and httpHost that of the console. With users, each NAME:PASSWORD,
// it starts a development broker that has only those and properties.
export async function startCluster({
  users,
  nodes = users ? 1 : 3,
  secure = true,
  host = '127.0.0.1',
  httpHost = '127.0.0.1',
  properties = {},
} = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'console-')),
    ports = await freePorts(4 * nodes)
  const ids = Array.from({ length: nodes }, (_, i) => i + 1)
  const [kafka, sasl, controller, http] = [0, 1, 2, 3].map(
    i => id => `${i === 3 ? httpHost : '127.0.0.1'}:${ports[4 * (id - 1) + i]}`,
  )
  const brokers = new Map(),
    children = [],
    bootstrap = ids.map(kafka).join()
  const background = (file, args, stdio = 'ignore') => {
    const child = spawn(file, args, { stdio })
    children.push(child)
    return child
  }
  const run = (file, args, input = '') =>
    new Promise((done, fail) => {
      const child = execFile(
        file,
        args,
        { timeout: 60_000, maxBuffer: 1 << 26 },
        (error, stdout) => (error ? fail(error) : done(stdout)),
      )
      child.stdin
        .on('error', () => {
          /* The exit status reports the failure. */
        })
        .end(input)
    })
  // awaitMetadata waits until every running node has applied the metadata that any node has applied.
  // A command reads from an arbitrary broker, which could otherwise miss the previous change.
  const awaitMetadata = async () => {
    const appliedOffsets = () =>
      Promise.all(
        ids
          .filter(id => !hasExited(brokers.get(id)))
          .map(async id => {
            const metrics = await (await fetch(`${cluster.url(id)}/metrics`)).text()
            return Number(/^\w+_last_applied_record_offset (\d+)$/m.exec(metrics)[1])
          }),
      )
    const target = Math.max(...(await eventually(appliedOffsets)))
    await eventually(async () => assert.ok(Math.min(...(await appliedOffsets())) >= target))
  }
  const runCommand = async (...args) => {
    const output = await run(...args)
    if (nodes > 1) await awaitMetadata()
    return output
  }
  const toolPath = name => {
    if (!existsSync(join(dir, name))) symlinkSync(binary, join(dir, name))
    return join(dir, name)
  }
  const cluster = {
    dir,
    bootstrap,
    kafka,
    awaitMetadata,
    url: (id = 1) => `http://${http(id)}`,
    // cli and tool run a minikafka command or an Apache Kafka tool and return its output.
    cli: (...args) => runCommand(binary, withBootstrap(args, bootstrap)),
    cliWithInput: (input, ...args) => runCommand(binary, withBootstrap(args, bootstrap), input),
    json: async (...args) => JSON.parse(await cluster.cli(...args, '-o', 'json')),
    // values returns the values of a topic's records.
    values: async topic =>
      (await cluster.cli('consume', topic))
        .split('\n')
        .filter(Boolean)
        .map(line => JSON.parse(line).value),
    tool: (name, args, input) =>
      runCommand(toolPath(name), ['--bootstrap-server', bootstrap, ...args], input),
    // spawnCli and spawnTool start a process that runs until it is killed or the cluster stops.
    spawnCli: (...args) => background(binary, withBootstrap(args, bootstrap)),
    spawnTool: (name, args) =>
      background(toolPath(name), ['--bootstrap-server', bootstrap, ...args]),
    async startNode(id) {
      const saslListener = secure ? `,SASL_PLAINTEXT://${sasl(id)}` : ''
      const all = {
        'node.id': id,
        'process.roles': 'broker,controller',
        'controller.listener.names': 'CONTROLLER',
        'controller.quorum.voters': ids.map(id => `${id}@${controller(id)}`).join(),
        listeners: `PLAINTEXT://${kafka(id).replace('127.0.0.1', host)},CONTROLLER://${controller(id)}${saslListener}`,
        'advertised.listeners': `PLAINTEXT://${kafka(id)}${saslListener}`,
        'listener.security.protocol.map':
          'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT',
        'default.replication.factor': nodes,
        'offsets.topic.replication.factor': nodes,
        'transaction.state.log.replication.factor': nodes,
        'offsets.topic.num.partitions': 3,
        'transaction.state.log.num.partitions': 3,
        'group.initial.rebalance.delay.ms': 0,
        'minikafka.history.interval.ms': 500,
        'minikafka.activity.enable': true,
        'minikafka.schema.registry.listeners': '127.0.0.1:0',
        'auto.leader.rebalance.enable': false, // The tests elect leaders themselves.
        ...(secure && {
          'sasl.enabled.mechanisms': 'SCRAM-SHA-256',
          'minikafka.http.anonymous.console.enable': true,
          'super.users': 'User:ANONYMOUS;User:admin',
          'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
        }),
        ...properties,
      }
      const development = users && ['--listen', kafka(id), ...users.flatMap(u => ['--user', u])]
      const broker = background(
        binary,
        [
          '--data-dir',
          join(dir, `node${id}`),
          '--http',
          http(id),
          '--log-level',
          'error',
          ...(development ?? []),
          ...Object.entries(users ? properties : all).flatMap(([name, value]) => [
            '--override',
            `${name}=${value}`,
          ]),
        ],
        ['ignore', 'ignore', 'inherit'],
      )
      brokers.set(id, broker)
      await eventually(
        async () =>
          hasExited(broker) ||
          assert.ok((await fetch(`${cluster.url(id)}/readyz`)).ok, `node ${id} is not ready`),
      )
      assert.ok(!hasExited(broker), `node ${id} exited`)
    },
    async stopNode(id, signal = 'SIGTERM') {
      brokers.get(id).kill(signal)
      await once(brokers.get(id), 'exit')
    },
    async stop() {
      await Promise.all(
        children
          .filter(child => !hasExited(child))
          .map(child => {
            child.kill('SIGKILL')
            return once(child, 'exit')
          }),
      )
      rmSync(dir, { recursive: true, force: true })
    },
  }
  try {
    await Promise.all(ids.map(cluster.startNode))
    if (!users)
      await eventually(async () =>
        assert.equal((await cluster.json('cluster', 'info')).brokers.length, nodes),
      )
  } catch (e) {
    await cluster.stop()
    throw e
  }
  return cluster
}

// withBootstrap adds the -b flag before the arguments that follow "--", if any.
const withBootstrap = (args, bootstrap) =>
  args.toSpliced(args.includes('--') ? args.indexOf('--') : args.length, 0, '-b', bootstrap)
