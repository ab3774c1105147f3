import type { ComponentChildren } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import type { Content } from './api'
import { pluralize } from './components'
import { isJson, readableJson, unicodeEscapes } from './json'

// This file renders record keys, values and header values.

export type Format = 'auto' | 'text' | 'hex'

export const contentBytes = (c: Content) =>
  c.text !== undefined
    ? new TextEncoder().encode(c.text)
    : Uint8Array.from(atob(c.base64 ?? ''), b => b.charCodeAt(0))

// shownContent returns the decoded JSON of a key or value if the format shows it, and otherwise its bytes.
export const shownContent = (c: Content, format: Format) =>
  (format === 'auto' && c.decoded?.json) || c

export const isTruncated = (c: Content) => c.size > contentBytes(c).length

export const hexLine = (b: Uint8Array) => [...b].map(x => x.toString(16).padStart(2, '0')).join(' ')

// clipboardText returns a key or value in its format, with its escapes, and with hex digits in place of
// a hex dump.
export function clipboardText(content: Content, format: Format) {
  const c = shownContent(content, format)
  if (format === 'hex' || (c.text === undefined && format === 'auto'))
    return hexLine(contentBytes(c))
  return c.text ?? new TextDecoder().decode(contentBytes(c))
}

function hexDump(b: Uint8Array): string {
  const lines = []
  for (let i = 0; i < b.length; i += 16) {
    const row = b.subarray(i, i + 16)
    lines.push(
      i.toString(16).padStart(6, '0') +
        '  ' +
        hexLine(row).padEnd(47) +
        '  ' +
        [...row].map(x => (x > 31 && x < 127 ? String.fromCharCode(x) : '.')).join(''),
    )
  }
  return lines.join('\n')
}

// Limits on the elements that one value creates, because records are untrusted.
const maxMarks = 200,
  maxJsonTokens = 20_000,
  maxJsonDepth = 64

// characterPattern matches a character as it is, or with the levels of JSON escapes that the broker's
// search removes.
function characterPattern(character: string) {
  const backslashes = '\\\\{1,31}'
  const forms = new Set([character, character.toLowerCase(), character.toUpperCase()])
  const escaped = [...forms]
    .filter(form => form.length === character.length)
    .map(form => unicodeEscapes(form).join('').replaceAll('\\', backslashes))
  const literal = character.replace(/[\\^$.*+?()[\]{}|]/, '\\$&')
  if ('"/'.includes(character)) escaped.push(backslashes + character)
  return `(?:${[literal, ...escaped].join('|')})`
}

// The table marks the same search in thousands of cells.
let compiled = { search: '', pattern: /$^/g }

function searchPattern(search: string) {
  if (compiled.search !== search) {
    // Each level of escapes doubles a backslash. Taking the whole run keeps a failed match linear.
    const part = (run: string) =>
      run[0] === '\\' ? `\\\\{${run.length},${32 * run.length}}(?!\\\\)` : characterPattern(run)
    compiled = { search, pattern: new RegExp(search.replace(/\\+|./gsu, part), 'giu') }
  }
  return compiled.pattern
}

// findMatches returns the [start, end) ranges of search in text, ignoring case.
function findMatches(text: string, search: string): [number, number][] {
  const ranges: [number, number][] = []
  if (!search) return ranges
  for (const m of text.matchAll(searchPattern(search))) {
    if (ranges.push([m.index, m.index + m[0].length]) === maxMarks) break
  }
  return ranges
}

// mark returns text[start, end) with the parts that are in ranges highlighted.
function mark(
  text: string,
  ranges: [number, number][],
  start = 0,
  end = text.length,
): ComponentChildren[] {
  const parts = []
  for (const [from, to] of ranges) {
    if (to <= start || from >= end) continue
    parts.push(
      text.slice(start, Math.max(from, start)),
      <mark>{text.slice(Math.max(from, start), Math.min(to, end))}</mark>,
    )
    start = Math.min(to, end)
  }
  return [...parts, text.slice(start, end)]
}

// shownText returns the text of a key or value. Only the format Auto removes escapes.
export const shownText = (text: string, format: Format) =>
  format === 'auto' ? readableJson(text) : text

export const Highlight = ({ text, search }: { text: string; search: string }) => (
  <>{mark(text, findMatches(text, search))}</>
)

// A JsonNode refers to tokens by their position in the source. JSON.parse would round numbers with
// more than 15 digits, reorder integer keys and drop duplicate ones.
type Token = [start: number, end: number]
type JsonNode = { key?: Token; token: Token; children?: JsonNode[] }

// parseJson returns undefined unless text is a JSON object or array within the limits.
function parseJson(text: string): JsonNode | undefined {
  if (!isJson(text)) return
  const root: JsonNode[] = [],
    stack = [root]
  let key: Token | undefined,
    count = 0
  for (const m of text.matchAll(/("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}[\]]|[^\s{}[\],:"]+/gs)) {
    if (++count > maxJsonTokens || stack.length > maxJsonDepth) return
    const token: Token = [m.index, m.index + (m[1] ?? m[0]).length]
    if (m[2]) key = token
    else if (m[0] === '}' || m[0] === ']') stack.pop()
    else {
      const node = { key, token, children: m[0] === '{' || m[0] === '[' ? [] : undefined }
      stack.at(-1)!.push(node)
      if (node.children) stack.push(node.children)
      key = undefined
    }
  }
  return root[0]?.children && root[0]
}

function JsonTree({
  text,
  ranges,
  node,
  path,
  last,
}: {
  text: string
  ranges: [number, number][]
  node: JsonNode
  path: string
  last: boolean
}) {
  const [open, setOpen] = useState(true)
  const first = text[node.token[0]]!,
    comma = last ? '' : ','
  const key = node.key && (
    <>
      <span class="json-key">{mark(text, ranges, ...node.key)}</span>:{' '}
    </>
  )
  if (!node.children) {
    return (
      <div>
        {key}
        <span
          class={
            first === '"' ? 'json-string' : 'tfn'.includes(first) ? 'json-literal' : 'json-number'
          }
        >
          {mark(text, ranges, ...node.token)}
        </span>
        {comma}
      </div>
    )
  }
  const close = (first === '{' ? '}' : ']') + comma,
    count = node.children.length
  if (!count)
    return (
      <div>
        {key}
        {first}
        {close}
      </div>
    )
  return (
    <div>
      <button
        type="button"
        class="toggle"
        aria-expanded={open}
        aria-label={path}
        onClick={() => setOpen(!open)}
      />
      {key}
      {first}
      {open ? (
        <div class="json-children">
          {node.children.map((child, i) => (
            <JsonTree
              text={text}
              ranges={ranges}
              node={child}
              last={i === count - 1}
              path={`${path}.${child.key ? text.slice(child.key[0] + 1, child.key[1] - 1) : i}`}
            />
          ))}
        </div>
      ) : (
        <span class="muted"> {pluralize(count, first === '{' ? 'field' : 'item')} </span>
      )}
      {close}
    </div>
  )
}

// ContentView renders a whole key or value. Truncated or invalid JSON is shown as text.
export function ContentView({
  name,
  of: content,
  format,
  search,
}: {
  name: string
  of: Content
  format: Format
  search: string
}) {
  const c = shownContent(content, format)
  const hex = format === 'hex' || (c.text === undefined && format !== 'text')
  const text = useMemo(
    () =>
      hex
        ? hexDump(contentBytes(c))
        : shownText(c.text ?? new TextDecoder().decode(contentBytes(c)), format),
    [c, hex, format],
  )
  const tree = useMemo(
    () => (hex || format === 'text' ? undefined : parseJson(text)),
    [text, hex, format],
  )
  const ranges = hex ? [] : findMatches(text, search)
  return (
    <div
      class={tree ? 'content json' : hex ? 'content hex' : 'content'}
      role="group"
      aria-label={name}
      tabIndex={0}
    >
      {tree ? (
        <JsonTree text={text} ranges={ranges} node={tree} path={name} last />
      ) : (
        mark(text, ranges)
      )}
    </div>
  )
}

const previewLength = 200,
  previewContext = 20

// Preview renders one line of a key or value. It starts near the first match if that is far in.
export function Preview({
  of: content,
  format,
  search,
}: {
  of: Content | null
  format: Format
  search: string
}) {
  const c = content && shownContent(content, format)
  if (!c?.size) return <i class="muted">{c ? 'empty' : 'null'}</i>
  if (format === 'hex' || c.text === undefined)
    return <>{hexLine(contentBytes(c).subarray(0, 40))}</>
  const text = shownText(c.text, format)
  const ranges = findMatches(text, search),
    match = ranges[0]?.[0] ?? 0
  const start = match > 2 * previewContext ? match - previewContext : 0
  return (
    <>
      {start > 0 && '…'}
      {mark(text, ranges, start, start + previewLength)}
    </>
  )
}
