import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import {
  api,
  useApi,
  type Flow,
  type FlowLink,
  type FlowService,
  type FlowTopic,
  type Gaps,
} from './api'
import { formatCompact } from './chart'
import { Empty, Pending, pluralize, ifPresent } from './components'
import { CopyButton } from './copy'
import {
  ActivityGaps,
  ActivityUnavailable,
  FindingList,
  firstFact,
  ReaderList,
  StateBadge,
} from './findings'
import { link, queryString, useQuery } from './router'
import { Filter, Pager } from './table'

type Traffic = Pick<FlowLink, 'rate' | 'idleMs'>

// describeTraffic returns a rate such as "12/s", or how long there has been no record.
function describeTraffic({ rate, idleMs }: Traffic) {
  if (rate < 0) return 'rate unknown'
  if (rate >= 10) return `${formatCompact(Math.round(rate))}/s`
  if (rate > 0) return `${Math.max(Number(rate.toFixed(1)), 0.1)}/s`
  if (idleMs < 0) return 'idle'
  const seconds = Math.round(idleMs / 1000)
  return seconds < 60 ? `idle for ${seconds} s` : `idle for ${Math.round(seconds / 60)} min`
}

const describeTopic = (t: FlowTopic) =>
  t.partitions === 0
    ? 'does not exist'
    : describeTraffic(t) +
      (t.partitions > 0 ? ` · ${pluralize(t.partitions, 'partition').replace(' ', '\u00a0')}` : '')

const serviceLink = (s: FlowService) => (s.isGroup ? link('groups', s.name) : undefined)

// wrapName lets a long name break after its separators. Cutting it off would hide the part in which names differ.
const wrapName = (name: string) =>
  name.split(/(?<=[._/-])/).flatMap((part, i) => (i ? [<wbr />, part] : [part]))

const moreNote = (count: number, noun: string) =>
  count > 0 ? pluralize(count, `more ${noun}`) : ''

type Node = {
  id: string
  height: number
  class: string
  name: string
  detail?: string
  reader?: FlowService['reader']
  href?: string
  // links is the text that a screen reader gets instead of the edges.
  links?: string
}
type Edge = { from: string; to: string; link?: FlowLink }

// A node grows from these heights if its text needs more lines.
const nodeHeight = 58,
  readerHeight = 76,
  noteHeight = 24

// buildGraph returns the nodes and edges of a flow. A service that reads and writes is one node.
function buildGraph(flow: Flow) {
  const nodes: Node[] = flow.services.map(s => ({
    id: `service ${s.isGroup} ${!!s.reader} ${s.name}`,
    height: s.reader ? readerHeight : nodeHeight,
    class: s.reader?.isProblem ? 'client stopped' : 'client',
    name: s.name,
    detail: s.reader ? firstFact(s.reader) : 'producer',
    reader: s.reader,
    href: serviceLink(s),
  }))
  const edges: Edge[] = []
  const names = (links: FlowLink[]) =>
    links.map(l => flow.services[l.service]!.name).join(', ') || 'none'
  const addNote = (id: string, name: string) => {
    nodes.push({ id, height: noteHeight, class: 'note', name })
    return id
  }
  for (const t of flow.topics) {
    const id = `topic ${t.name}`
    nodes.push({
      id,
      height: nodeHeight,
      class: t.partitions === 0 ? 'topic missing' : 'topic',
      name: t.name,
      detail: describeTopic(t),
      href: link('topics', t.name),
      links: `Producers: ${names(t.producers)}. Consumers: ${names(t.consumers)}.`,
    })
    for (const link of t.producers) edges.push({ from: nodes[link.service]!.id, to: id, link })
    for (const link of t.consumers) edges.push({ from: id, to: nodes[link.service]!.id, link })
    const before = moreNote(t.moreProducers, 'producer'),
      after = moreNote(t.moreConsumers, 'consumer')
    if (before) edges.push({ from: addNote(`before ${t.name}`, before), to: id })
    if (after) edges.push({ from: id, to: addNote(`after ${t.name}`, after) })
  }
  return { nodes, edges }
}

type Layout = typeof import('./layout')

// A column has a node and the gap after it, in pixels. A longer pipeline scrolls.
const minColumnWidth = 190,
  maxColumnWidth = 400,
  gapFraction = 0.2

function FlowGraph({ of: flow, layout, width }: { of: Flow; layout: Layout; width: number }) {
  const { nodes, edges } = buildGraph(flow)
  // The heights only grow, so that the nodes stay in place when a number wraps back and forth.
  const [heights, setHeights] = useState<{ [id: string]: number }>({})
  for (const n of nodes) n.height = Math.max(n.height, heights[n.id] ?? 0)
  const list = useRef<HTMLUListElement>(null)
  useLayoutEffect(() => {
    const grown = [...list.current!.querySelectorAll('li')]
      .filter(li => li.offsetHeight > Number.parseInt(li.style.minHeight, 10))
      .map(li => [li.dataset.id, li.offsetHeight])
    if (grown.length) setHeights({ ...heights, ...Object.fromEntries(grown) })
  })
  const structure = JSON.stringify([
    nodes.map(n => [n.id, n.height]).sort(),
    edges.map(e => [e.from, e.to]).sort(),
  ])
  // biome-ignore lint/correctness/useExhaustiveDependencies: nodes must not move when only rates change
  const { places, routes } = useMemo(() => layout.placeGraph(nodes, edges), [structure])
  const [focused, setFocused] = useState<string>()
  const placeOf = (id: string) => places.get(id)!
  const columns = Math.max(...nodes.map(n => placeOf(n.id).column)) + 1
  const columnWidth = Math.min(
    Math.max(width / (columns - gapFraction), minColumnWidth),
    maxColumnWidth,
  )
  const nodeWidth = columnWidth * (1 - gapFraction)
  const fullWidth = Math.floor(columnWidth * (columns - gapFraction))
  const height = Math.max(
    ...nodes.map(n => placeOf(n.id).y + n.height / 2),
    ...[...routes.values()].flat().map(p => p.y + 4),
  )

  const renderEdge = ({ from, to, link }: Edge) => {
    // An edge that closes a cycle runs from right to left, below the edge in the other direction.
    const direction = placeOf(to).column > placeOf(from).column ? 1 : -1
    const shift = direction < 0 ? 14 : 0
    const side = (column: number, sign: number) =>
      column * columnWidth + (sign * direction > 0 ? nodeWidth : 0)
    let x = side(placeOf(from).column, 1),
      y = placeOf(from).y + shift,
      path = `M${x} ${y}`
    const curveTo = (toX: number, toY: number) => {
      path += `C${(x + toX) / 2} ${y} ${(x + toX) / 2} ${toY} ${toX} ${toY}`
      x = toX
      y = toY
    }
    for (const passed of routes.get(layout.edgeId(from, to))!) {
      curveTo(side(passed.column, -1), passed.y)
      curveTo(side(passed.column, 1), passed.y)
    }
    curveTo(side(placeOf(to).column, -1) - 7 * direction, placeOf(to).y + shift) // The arrowhead follows.
    const rate = link?.rate ?? 0
    const isStuck = link?.reader?.isProblem
    const kind = !link ? 'absent' : isStuck ? 'stopped' : rate > 0 ? 'active' : 'idle'
    const isFaded = focused && places.has(focused) && focused !== from && focused !== to
    return (
      <g key={`${from} ${to}`} class={isFaded ? `${kind} faded` : kind}>
        {link && (
          <title>{link.reader && isStuck ? link.reader.state : describeTraffic(link)}</title>
        )}
        <path d={path} stroke-width={Math.min(1.25 + Math.log10(1 + Math.max(rate, 0)), 5)} />
        {link && <polygon points={`${x},${y - 5} ${x + 7 * direction},${y} ${x},${y + 5}`} />}
      </g>
    )
  }
  const renderNode = (n: Node) => (
    <li
      key={n.id}
      class={n.class}
      data-id={n.id}
      style={{
        left: `${placeOf(n.id).column * columnWidth}px`,
        top: `${placeOf(n.id).y - n.height / 2}px`,
        width: `${nodeWidth}px`,
        minHeight: `${n.height}px`,
      }}
      title={n.reader?.facts.join('\n')}
      onPointerEnter={() => n.detail && setFocused(n.id)}
      onPointerLeave={() => setFocused(undefined)}
      onFocusIn={() => setFocused(n.id)}
      onFocusOut={() => setFocused(undefined)}
    >
      {n.href ? <a href={n.href}>{wrapName(n.name)}</a> : <span>{wrapName(n.name)}</span>}
      {n.reader && (
        <small>
          <StateBadge of={n.reader} />
        </small>
      )}
      {n.detail !== undefined && <small>{n.detail}</small>}
      {n.links && <span class="visually-hidden">{n.links}</span>}
    </li>
  )
  const inOrder = [...nodes].sort(
    (a, b) => placeOf(a.id).column - placeOf(b.id).column || placeOf(a.id).y - placeOf(b.id).y,
  )
  return (
    <div class="flow-graph" style={{ width: `${fullWidth}px`, height: `${height}px` }}>
      <svg width={fullWidth} height={height} aria-hidden="true">
        {edges.map(renderEdge)}
      </svg>
      <ul ref={list} aria-label="Pipeline">
        {inOrder.map(renderNode)}
      </ul>
    </div>
  )
}

// FlowList shows each topic between its producers and its consumers, where a graph does not fit.
function FlowList({ of: flow }: { of: Flow }) {
  const renderLink = (l: FlowLink) => {
    const s = flow.services[l.service]!
    return (
      <li>
        {s.isGroup ? <a href={serviceLink(s)}>{s.name}</a> : s.name}{' '}
        {l.reader && <StateBadge of={l.reader} />}{' '}
        <small>{(l.reader && firstFact(l.reader)) || describeTraffic(l)}</small>
      </li>
    )
  }
  const note = (text: string) => text && <li class="muted">{text}</li>
  return (
    <ul class="flow-list" aria-label="Topics">
      {flow.topics.map(t => (
        <li key={t.name}>
          <ul aria-label={`Producers of ${t.name}`}>
            {t.producers.map(renderLink)}
            {note(moreNote(t.moreProducers, 'producer'))}
          </ul>
          <div class={t.partitions === 0 ? 'topic missing' : 'topic'}>
            <a href={link('topics', t.name)}>{t.name}</a> <small>{describeTopic(t)}</small>
          </div>
          <ul aria-label={`Consumers of ${t.name}`}>
            {t.consumers.map(renderLink)}
            {note(moreNote(t.moreConsumers, 'consumer'))}
          </ul>
        </li>
      ))}
    </ul>
  )
}

// minGraphWidth is the width in pixels below which the graph's columns are too narrow to read.
const minGraphWidth = 700

// FlowPicture renders the graph, or the list if the graph does not fit or its layout fails to load.
function FlowPicture(props: { of: Flow }) {
  const box = useRef<HTMLDivElement>(null)
  const [width, setWidth] = useState(0)
  const [layout, setLayout] = useState<Layout | 'failed'>()
  useLayoutEffect(() => {
    const measure = () => setWidth(box.current?.clientWidth ?? 0)
    measure()
    const observer = new ResizeObserver(measure)
    observer.observe(box.current!)
    return () => observer.disconnect()
  }, [])
  const fits = width >= minGraphWidth
  useEffect(() => {
    if (fits) import('./layout').then(setLayout, () => setLayout('failed'))
  }, [fits])
  return (
    <div class="flow">
      <div ref={box}>
        {!fits || layout === 'failed' ? (
          <FlowList {...props} />
        ) : layout ? (
          <FlowGraph key={width} {...props} layout={layout} width={width} />
        ) : (
          <Pending of={{}} />
        )}
      </div>
    </div>
  )
}

// pageTopics is the number of topics in one picture. With more, its edges are too long to follow.
const pageTopics = 10

// ApplicationFlow renders the findings and the flow of records. isClusterEmpty hides an empty flow.
function ApplicationFlow({ isClusterEmpty }: { isClusterEmpty: boolean }) {
  const [{ filter, offset }, setQuery] = useQuery({ filter: '', offset: '0' })
  const query = queryString({ filter, offset, limit: String(pageTopics) })
  const response = useApi<Flow>(`${api('flow')}?${query}`, 3)
  const isPastEnd = response.data?.topics.length === 0 && offset !== '0'
  useEffect(() => {
    if (isPastEnd) setQuery({ offset: '0' })
  }, [isPastEnd, setQuery])
  // Keep the picture while another filter loads. After an error, its rates would be stale.
  const last = useRef<(Flow & Gaps) | undefined>(undefined)
  if (response.data || response.error) last.current = response.error ? undefined : response.data
  const flow = last.current

  if (response.isOutage) return null
  if (!flow || flow.disabledReason)
    return (
      <section aria-label="Applications">
        <h2>Applications</h2>
        <ActivityUnavailable of={{ data: flow, status: response.status }} />
        {!flow && response.status !== 403 && <Pending of={response} />}
      </section>
    )
  const omitted = flow.totalTopics - Number(offset) - flow.topics.length
  const showsFlow = !isClusterEmpty || flow.totalTopics > 0 || !!filter
  return (
    <>
      <FindingList label="Findings" of={flow.findings} total={flow.totalFindings} />
      <ReaderList of={flow.problems} total={flow.totalProblems} />
      {showsFlow && (
        <section aria-label="Applications">
          <div class="section-header">
            <h2>
              Applications <small>in the order of the data, with records per second</small>
            </h2>
            <Filter
              of="topics and clients"
              value={filter}
              onChange={filter => setQuery({ filter, offset: '0' })}
            />
          </div>
          {flow.topics.length ? (
            <FlowPicture of={flow} />
          ) : (
            <Empty>{filter ? `No results for “${filter}”.` : 'No topics to show.'}</Empty>
          )}
          <div class="flow-pages">
            <span class="muted">
              {omitted > 0 && `${pluralize(omitted, 'more topic')}, in the order of their traffic`}
            </span>
            <Pager
              label="topics"
              size={pageTopics}
              offset={Number(offset)}
              total={flow.totalTopics}
              navigate={to => setQuery({ offset: String(to) })}
            />
          </div>
        </section>
      )}
      <ActivityGaps of={flow.activityGaps} />
    </>
  )
}

// FirstStep shows how to produce and consume a record on the broker at address.
export function FirstStep({ address, needsLogin }: { address: string; needsLogin: boolean }) {
  const option = `-b ${/^[\w.:-]+$/.test(address) ? address : `'${address}'`}`
  const commands = [
    `minikafka topic create greetings ${option}`,
    `echo hello | minikafka produce greetings ${option}`,
    `minikafka consume greetings --group demo ${option}`,
  ].join('\n')
  return (
    <section class="panel first-step" aria-label="First step">
      <h2>Send your first record</h2>
      <p>
        There are no topics yet. Connect your application to <code>{address}</code>, or run:
      </p>
      <pre class="content">{commands}</pre>
      {needsLogin && (
        <p class="muted">
          Add <code>--command-config FILE</code> with your client's SASL and TLS configs.
        </p>
      )}
      <CopyButton name="commands" read={() => `${commands}\n`} />
    </section>
  )
}

export const Applications = ifPresent('flow', ApplicationFlow)
