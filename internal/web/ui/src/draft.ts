import type { Content } from './api'
import { contentBytes, hexLine, isTruncated } from './content'
import { compactJson, indentJson, isJson, startsLikeJson, unquote } from './json'

// This file converts keys, values and header values to editable text and back.

// Encoding says how a draft's text becomes bytes. "schema" is the schema of the original record, and
// "unchanged" keeps an original that is too large to edit. "protobuf" is the topic's ProtobufChoice.
export type Encoding =
  | 'text'
  | 'hex'
  | 'null'
  | 'INT32'
  | 'INT64'
  | 'UUID'
  | 'schema'
  | 'protobuf'
  | 'unchanged'
  | `subject:${string}`

// Draft is the state of a form field. The line breaks of text are "\n".
export type Draft = { encoding: Encoding; text: string }

// Bytes is a key, value or header value in a produce request.
export type Bytes = string | null | { base64: string }

export const subjectOf = (encoding: Encoding) => /^subject:(.*)/s.exec(encoding)?.[1]
export const hasSchema = (encoding: Encoding) =>
  encoding === 'schema' || encoding === 'protobuf' || !!subjectOf(encoding)

const maxHexBytes = 64 << 10
const lineBreak = /\r\n|\r|\n/g

// isCompactJson reports whether c is an object or array without whitespace. It is edited indented.
export const isCompactJson = (c?: Content | null) =>
  !!c?.text && startsLikeJson(c.text) && isJson(c.text) && compactJson(c.text) === c.text

// toDraft returns c as it appears in the form. indent is false for a field of one line.
export function toDraft(c: Content | null, indent: boolean): Draft {
  const format = (json: string) => (indent ? indentJson(json) : json)
  if (!c) return { encoding: 'null', text: '' }
  const { json, schemaId, schemaGuid } = c.decoded ?? {}
  if (isTruncated(json ?? c)) return { encoding: 'unchanged', text: '' }
  if (json?.text && (schemaId || schemaGuid)) return { encoding: 'schema', text: format(json.text) }
  if (json?.text && c.decoded!.format === 'PROTOBUF')
    return { encoding: 'protobuf', text: format(json.text) }
  if (json?.text) return { encoding: c.decoded!.format as Encoding, text: unquote(json.text) }
  if (isCompactJson(c)) return { encoding: 'text', text: format(c.text!) }
  if (c.text !== undefined) return { encoding: 'text', text: c.text.replace(lineBreak, '\n') }
  if (c.size > maxHexBytes) return { encoding: 'unchanged', text: '' }
  return { encoding: 'hex', text: hexLine(contentBytes(c)) }
}

// isEdited reports whether draft differs from the initial one. A schema makes whitespace irrelevant.
export function isEdited(draft: Draft, initial: Draft) {
  if (draft.encoding !== initial.encoding) return true
  if (draft.encoding === 'null' || draft.encoding === 'unchanged') return false
  const normalize = hasSchema(draft.encoding) ? compactJson : (text: string) => text
  return normalize(draft.text) !== normalize(initial.text)
}

// restoreLineBreaks gives the lines of text the line breaks that they had in original, because editors
// convert all to "\n". New lines get the break of the first changed line.
function restoreLineBreaks(text: string, original: string) {
  const breaks = original.match(lineBreak)
  if (!breaks) return text
  const before = original.split(lineBreak),
    after = text.split('\n'),
    added = after.length - before.length
  const firstChanged = after.findIndex((line, i) => line !== before[i])
  const breakAfter = (i: number) =>
    breaks[i < firstChanged || firstChanged < 0 ? i : Math.max(i - added, firstChanged)] ??
    breaks.at(-1)
  return after.map((line, i) => (i < after.length - 1 ? line + breakAfter(i) : line)).join('')
}

function fromHex(text: string): Bytes {
  const digits = text.replace(/\s/g, '')
  if (/[^0-9a-f]/i.test(digits) || digits.length % 2)
    throw new Error('enter pairs of hexadecimal digits, such as 00 ff 2a')
  return { base64: btoa(digits.replace(/../g, pair => String.fromCharCode(parseInt(pair, 16)))) }
}

function fromInteger(text: string, bits: number) {
  if (!/^-?\d+$/.test(text) || BigInt.asIntN(bits, BigInt(text)) !== BigInt(text))
    throw new Error(`enter an integer of at most ${bits} bits`)
  const unsigned = BigInt.asUintN(bits, BigInt(text))
  return fromHex(unsigned.toString(16).padStart(bits / 4, '0'))
}

function encode({ encoding, text }: Draft, original?: Content | null): Bytes {
  switch (encoding) {
    case 'null':
      return null
    case 'hex':
      return fromHex(text)
    case 'INT32':
    case 'INT64':
      return fromInteger(text.trim(), encoding === 'INT32' ? 32 : 64)
    case 'UUID':
      if (!/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(text.trim()))
        throw new Error('enter a UUID such as 123e4567-e89b-12d3-a456-426614174000')
      return fromHex(text.replaceAll('-', ''))
    case 'text':
      if (isCompactJson(original)) return compactJson(text)
      return restoreLineBreaks(text, original?.text ?? '')
    default:
      return text // The broker encodes it.
  }
}

// toBytes converts a draft of original. An error starts with name, like those of the broker.
export function toBytes(name: string, draft: Draft, original?: Content | null): Bytes {
  try {
    return encode(draft, original)
  } catch (e) {
    throw new Error(`${name}: ${(e as Error).message}`)
  }
}
