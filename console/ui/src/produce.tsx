import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import {
  api,
  errorMessage,
  get,
  useApi,
  type Content,
  type List,
  type Message,
  type MessageHeader,
  type Produced,
  type SchemaExample,
  type SchemaList,
  type SubjectDetail,
  type Topic,
  type TopicDetail,
} from './api'
import { CodeEditor } from './codeeditor'
import { bytes, pluralize } from './components'
import {
  changeEncoding,
  editText,
  hasSchema,
  isCompactJson,
  isEdited,
  subjectOf,
  toBytes,
  toDraft,
  type Draft,
  type Encoding,
} from './draft'
import { ActionButton, ActionDialog, Input, Options, Select } from './forms'
import { indentJson, startsLikeJson } from './json'
import { parseChoices, useProtobuf, type ProtobufChoice } from './protobuf'
import { link, queryString } from './router'
import { formatName } from './schemas'
import { internalReason, topicUrl } from './topicactions'
import { sentence, type Write } from './write'

type FieldName = 'key' | 'value'

// FieldDraft has no encoding until the user or an original record selects one; see defaultEncoding.
type FieldDraft = Partial<Draft> & { text: string; message?: string }

const subjectsUrl = (filter: string) =>
  `${api('schemas')}?${queryString({ details: 'false', limit: '500', filter })}`

// useSubjects returns the subjects that the dialog offers, starting with those named after topic.
function useSubjects(topic: string) {
  const responses = [
    useApi<SchemaList>(subjectsUrl(topic), 60),
    useApi<SchemaList>(subjectsUrl(''), 60),
  ]
  const loading = responses.some(r => !r.data && !r.error)
  const names = loading ? [] : responses.flatMap(r => r.data?.items.map(s => s.subject) ?? [])
  return { names: [...new Set(names)], loading, error: responses[0]!.error }
}

// defaultEncoding selects the topic's own subject if it exists.
const defaultEncoding = (subjects: string[], topic: string, field: FieldName): Encoding =>
  subjects.includes(`${topic}-${field}`) ? `subject:${topic}-${field}` : 'text'

function encodingOptions(
  field: FieldName,
  subjects: string[],
  hasProtobuf: boolean,
  original?: Content | null,
) {
  const options: [Encoding, string][] = []
  const { format = '', schemaId = '', json } = original?.decoded ?? {}
  if (original && toDraft(original, false).encoding === 'unchanged')
    options.push(['unchanged', 'Unchanged'])
  if (json && (schemaId || original?.decoded?.schemaGuid))
    options.push(['schema', `${formatName(format)}, same schema ${schemaId && `(ID ${schemaId})`}`])
  if (hasProtobuf) options.push(['protobuf', 'Protobuf without a schema ID'])
  options.push(['text', 'Text or JSON'], ['hex', 'Hex'])
  if (field === 'key')
    options.push(['INT32', '32-bit integer'], ['INT64', '64-bit integer'], ['UUID', 'Binary UUID'])
  options.push(['null', field === 'key' ? 'Null' : 'Null (tombstone)'])
  return options.concat(subjects.map(s => [`subject:${s}`, `Schema ${s}`]))
}

// useExample passes the subject's example to insert: on request, and by itself while the field is empty
// or holds the previous example.
function useExample(url: string | undefined, text: string, insert: (example: string) => void) {
  const [state, setState] = useState<{ url?: string; error?: string }>({})
  const latest = useRef({ url, text, insert }),
    inserted = useRef('')
  latest.current = { url, text, insert }
  const load = async (replacesText: boolean) => {
    let error: string | undefined
    try {
      const example = indentJson((await get<SchemaExample>(url!)).example)
      const isUntouched = ['', inserted.current].includes(latest.current.text)
      if (latest.current.url === url && (replacesText || isUntouched)) {
        inserted.current = example
        latest.current.insert(example)
      }
    } catch (e) {
      error = errorMessage(e)
    }
    if (latest.current.url === url) setState({ url, error })
  }
  // biome-ignore lint/correctness/useExhaustiveDependencies: load depends only on url
  useLayoutEffect(() => {
    if (url) void load(false)
  }, [url])
  return {
    loading: !!url && state.url !== url,
    error: state.url === url ? state.error : undefined,
    replaceText: () => load(true),
  }
}

// MessageInput asks for a message if subject has a Protobuf schema.
export function MessageInput(props: {
  label: string
  subject: string
  name?: string
  onChange?: (message: string) => void
}) {
  const { data } = useApi<SubjectDetail>(api('schemas', props.subject), 60)
  return data?.type === 'PROTOBUF' ? (
    <Input
      label={`${props.label} message`}
      name={props.name}
      placeholder="The topic's, or else the schema's first"
      onChange={e => props.onChange?.(e.currentTarget.value.trim())}
    />
  ) : null
}

// RecordField edits the key or the value. original is undefined in a new record.
function RecordField({
  topic,
  field,
  draft,
  original,
  subjects,
  hasProtobuf,
  onChange,
}: {
  topic: string
  field: FieldName
  draft: FieldDraft & Draft
  original?: Content | null
  subjects: string[]
  hasProtobuf: boolean
  onChange: (change: Partial<FieldDraft>) => void
}) {
  const { encoding, text, message = '' } = draft
  const label = field === 'key' ? 'Key' : 'Value',
    subject = subjectOf(encoding)
  const exampleQuery = queryString({ message, topic, isKey: field === 'key' ? 'true' : '' })
  const example = useExample(
    subject && `${api('schemas', subject, 'example')}?${exampleQuery}`,
    text,
    text => onChange(editText(text)),
  )
  const encodingSelect = (
    <select
      aria-label={`${label} encoding`}
      value={encoding}
      onInput={e =>
        onChange({
          ...changeEncoding(draft, e.currentTarget.value as Encoding, original),
          message: '',
        })
      }
    >
      <Options of={encodingOptions(field, subjects, hasProtobuf, original)} />
    </select>
  )
  const hasText = encoding !== 'null' && encoding !== 'unchanged'
  const isJson = hasSchema(encoding) || (encoding === 'text' && startsLikeJson(text))
  const isCompacted = encoding === 'text' && isCompactJson(original) && text.includes('\n')
  // One editor serves all encodings, so that the select keeps the focus when it changes.
  return (
    <div class={hasText ? 'fields' : 'fields without-text'} aria-busy={example.loading}>
      <CodeEditor
        label={label}
        name={field}
        value={text}
        onInput={text => onChange(editText(text))}
        language={hasText && isJson ? 'json' : 'text'}
        autofocus={field === 'value'}
        rows={field === 'key' ? 1 : 7}
        placeholder={field === 'key' && !original && encoding !== 'hex' ? 'null' : ''}
        hint={
          example.error ??
          (draft.problem && sentence(draft.problem)) ??
          (encoding === 'unchanged'
            ? `At ${bytes(original!.size)}, the ${field} is too large to edit. It is sent unchanged.`
            : isCompacted && 'Valid JSON is sent without indentation, like the original.')
        }
      >
        {subject && (
          <button
            type="button"
            class="quiet"
            aria-label={`Example ${field}`}
            title="Replace the text with an example of the schema"
            onClick={example.replaceText}
          >
            Example
          </button>
        )}
        {encodingSelect}
      </CodeEditor>
      {subject && (
        <MessageInput
          key={subject}
          label={label}
          subject={subject}
          onChange={message => onChange({ message })}
        />
      )}
    </div>
  )
}

type HeaderDraft = Draft & { name: string; original?: MessageHeader }

// hasExactHeaders reports whether m holds all bytes of its headers. Invalid UTF-8 in a name is replaced.
const hasExactHeaders = (m: Message) =>
  !m.skippedHeaders &&
  m.headers.every(
    h => !h.name.includes('\uFFFD') && toDraft(h.value, false).encoding !== 'unchanged',
  )

function HeaderFields({
  headers,
  onChange,
}: {
  headers: HeaderDraft[]
  onChange: (headers: HeaderDraft[]) => void
}) {
  const addButton = useRef<HTMLButtonElement>(null)
  const change = (index: number, change: Partial<HeaderDraft>) =>
    onChange(headers.map((h, i) => (i === index ? { ...h, ...change } : h)))
  return (
    <div class="field" role="group" aria-label="Headers">
      <div class="field-bar">
        <b>Headers</b>
        <button
          ref={addButton}
          type="button"
          class="quiet"
          onClick={() => onChange([...headers, { name: '', encoding: 'text', text: '' }])}
        >
          Add header
        </button>
      </div>
      {headers.map((h, i) => (
        <div class="header-row">
          <input
            aria-label={`Header ${i + 1} name`}
            placeholder="Name"
            autocomplete="off"
            value={h.name}
            onInput={e => change(i, { name: e.currentTarget.value })}
          />
          <textarea
            aria-label={`Header ${i + 1} value`}
            placeholder={h.encoding === 'null' ? 'null' : 'Value'}
            rows={Math.min(h.text.split('\n').length, 4)}
            spellcheck={false}
            disabled={h.encoding === 'null'}
            value={h.encoding === 'null' ? '' : h.text}
            onInput={e => change(i, editText(e.currentTarget.value))}
          />
          <select
            aria-label={`Header ${i + 1} encoding`}
            value={h.encoding}
            onInput={e =>
              change(i, changeEncoding(h, e.currentTarget.value as Encoding, h.original?.value))
            }
          >
            <Options
              of={[
                ['text', 'Text'],
                ['hex', 'Hex'],
                ['null', 'Null'],
              ]}
            />
          </select>
          <button
            type="button"
            aria-label={`Remove header ${i + 1}`}
            onClick={() => {
              onChange(headers.filter(other => other !== h))
              addButton.current!.focus()
            }}
          >
            ×
          </button>
        </div>
      ))}
    </div>
  )
}

type Target = { topic: string; partition: string } // The broker fills in an empty partition.

const PartitionSelect = (props: {
  count: number
  value: string
  original?: number // The partition that the record keeps by default.
  onChange: (p: string) => void
}) => (
  <Select
    label="Partition"
    value={props.value}
    onInput={e => props.onChange(e.currentTarget.value)}
    options={[
      ['', props.original === undefined ? 'By key' : `Same as the original (${props.original})`],
      ...Array.from({ length: props.count }, (_, i) => String(i)),
    ]}
  />
)

// TargetFields selects where a copy of source goes. It keeps its partition unless its topic or key changes.
function TargetFields({
  of: t,
  source,
  hasSameKey,
  target,
  onChange,
}: {
  of: TopicDetail
  source: Message
  hasSameKey: boolean
  target: Target
  onChange: (target: Target) => void
}) {
  const id = useId()
  const filter = target.topic === t.name ? '' : target.topic
  const topics = useApi<List<Topic>>(`${api('topics')}?${queryString({ filter })}`, 60).data?.items
  const count = filter ? topics?.find(o => o.name === filter)?.partitions : t.partitions.length
  return (
    <div class="row">
      <Input
        label="Topic"
        required
        list={id}
        value={target.topic}
        onInput={e => onChange({ topic: e.currentTarget.value.trim(), partition: '' })}
      />
      <datalist id={id}>
        <Options of={topics?.map(o => o.name) ?? []} />
      </datalist>
      <PartitionSelect
        count={count ?? 0}
        original={hasSameKey && target.topic === t.name ? source.partition : undefined}
        value={target.partition}
        onChange={partition => onChange({ ...target, partition })}
      />
    </div>
  )
}

// initialDraft shows a null key as an empty field, in which the user can type at once.
const initialDraft = (source: Message, field: FieldName): Draft =>
  field === 'key' && !source.key
    ? { encoding: 'text', text: '' }
    : toDraft(source[field], field === 'value')

// fieldRequest returns the members of a produce request for a key or value. It returns none for an
// unedited field of source, which the broker then copies.
function fieldRequest(
  field: FieldName,
  draft: FieldDraft & Draft,
  protobuf?: ProtobufChoice,
  source?: Message,
) {
  if (source && !isEdited(draft, initialDraft(source, field))) return {}
  const isBlankKey =
    field === 'key' && !source?.key && !draft.text && !draft.problem && draft.encoding !== 'hex'
  if (isBlankKey) return { key: null }
  const schema =
    draft.encoding === 'protobuf'
      ? { protobuf }
      : { subject: subjectOf(draft.encoding), message: draft.message }
  return {
    [field]: toBytes(field, draft, source?.[field]),
    [`${field}Schema`]: hasSchema(draft.encoding) ? schema : undefined,
  }
}

// headersRequest returns the headers of a produce request, or undefined if they are those of source.
// reencoded lists the fields with another encoding, to which their schema ID headers no longer apply.
function headersRequest(drafts: HeaderDraft[], reencoded: FieldName[], source?: Message) {
  if (source && !hasExactHeaders(source)) return
  const isStale = (h: HeaderDraft) => reencoded.some(f => h.original?.name === `__${f}_schema_id`)
  const isBlank = (h: HeaderDraft) => !h.original && !h.name && !h.text && !h.problem
  const headers = drafts.filter(h => !isStale(h) && !isBlank(h))
  const isOriginal = (h: HeaderDraft, i: number) =>
    h.original === source?.headers[i] &&
    h.name === h.original?.name &&
    !isEdited(h, toDraft(h.original.value, false))
  if (headers.length === source?.headers.length && headers.every(isOriginal)) return
  return headers.map(h => ({
    name: h.name,
    value: toBytes(`header ${h.name}`, h, h.original?.value),
  }))
}

// ProduceDialog produces a new record to t, or an edited copy of source, which is a record of t.
export function ProduceDialog({
  of,
  source,
  schemaContext,
  onClose,
}: {
  of: TopicDetail
  source?: Message
  schemaContext?: string
  onClose: () => void
}) {
  const [t] = useState(of) // Polling must not replace it with a new topic of the same name.
  const subjects = useSubjects(t.name)
  const protobuf = parseChoices(useProtobuf(t.name))
  const [target, setTarget] = useState({ topic: t.name, partition: '' })
  const [drafts, setDrafts] = useState<Record<FieldName, FieldDraft>>(() =>
    source
      ? { key: initialDraft(source, 'key'), value: initialDraft(source, 'value') }
      : { key: { text: '' }, value: { text: '' } },
  )
  const [headers, setHeaders] = useState<HeaderDraft[]>(
    () =>
      source?.headers.map(h => ({ ...toDraft(h.value, false), name: h.name, original: h })) ?? [],
  )
  const warned = useRef('')
  const fields: FieldName[] = ['key', 'value']
  const resolve = (field: FieldName, names: string[]) => ({
    ...drafts[field],
    encoding:
      drafts[field].encoding ??
      (protobuf[field] ? 'protobuf' : defaultEncoding(names, t.name, field)),
  })
  const produce = async (_: FormData, write: Write) => {
    // A topic with a schema must not receive plain text because the subjects were slow to load.
    const names =
      subjects.loading && !source
        ? (await get<SchemaList>(subjectsUrl(t.name))).items.map(s => s.subject)
        : subjects.names
    const reencoded = fields.filter(
      f => source && drafts[f].encoding !== initialDraft(source, f).encoding,
    )
    const request = {
      partition: target.partition ? Number(target.partition) : null,
      source: source && {
        topic: t.name,
        partition: source.partition,
        offset: source.offset,
        topicId: t.id,
        timestamp: source.timestamp,
        schemaContext,
      },
      ...fieldRequest('key', resolve('key', names), protobuf.key, source),
      ...fieldRequest('value', resolve('value', names), protobuf.value, source),
      headers: headersRequest(headers, reencoded, source),
    }
    // Submitting the same record again overrides a warning.
    const submitted = JSON.stringify([target.topic, request])
    const url =
      target.topic === t.name ? topicUrl(t, 'messages') : api('topics', target.topic, 'messages')
    const created = await write<Produced>('POST', url, {
      ...request,
      warn: warned.current !== submitted,
    }).catch(error => {
      if (!error.message.startsWith('warning: ')) throw error
      warned.current = submitted
      throw new Error(`Not sent: ${error.message.slice(9)}. To send it anyway, submit it again.`)
    })
    return (
      <>
        Produced to <a href={link('topics', target.topic)}>{target.topic}</a>, partition{' '}
        {created.partition} at offset {created.offset}.
      </>
    )
  }
  return (
    <ActionDialog
      wide
      holdsDraft
      label={source ? 'Send' : 'Produce'}
      title={source ? 'Edit and send again' : `Produce to ${t.name}`}
      errorField={message => /^(key|value): /.exec(message)?.[1]}
      onSubmit={produce}
      onClose={onClose}
    >
      {source && (
        <>
          <p class="muted">
            Sends a copy of partition {source.partition}, offset {source.offset}, with the current
            time as its timestamp. Whatever you do not edit keeps its bytes.
          </p>
          <TargetFields
            of={t}
            source={source}
            hasSameKey={!isEdited(resolve('key', []), initialDraft(source, 'key'))}
            target={target}
            onChange={setTarget}
          />
        </>
      )}
      {subjects.error && <p class="notice">Failed to list the schemas: {subjects.error}</p>}
      <div class="fields" aria-busy={subjects.loading}>
        {fields.map(field => (
          <RecordField
            key={field}
            topic={target.topic}
            field={field}
            draft={resolve(field, subjects.names)}
            original={source?.[field]}
            subjects={subjects.names}
            hasProtobuf={!!protobuf[field]}
            onChange={change => setDrafts(d => ({ ...d, [field]: { ...d[field], ...change } }))}
          />
        ))}
      </div>
      {source && !hasExactHeaders(source) ? (
        <p class="muted">
          The {pluralize(source.headers.length + (source.skippedHeaders ?? 0), 'header')} cannot be
          shown exactly, and will be sent unchanged.
        </p>
      ) : (
        <HeaderFields headers={headers} onChange={setHeaders} />
      )}
      {!source && t.partitions.length > 1 && (
        <PartitionSelect
          count={t.partitions.length}
          value={target.partition}
          onChange={partition => setTarget({ ...target, partition })}
        />
      )}
    </ActionDialog>
  )
}

// Produce keeps an open dialog, and the draft in it, when the topic is deleted.
export function Produce({ of: t, isDeleted }: { of: TopicDetail; isDeleted: boolean }) {
  const [open, setOpen] = useState(false)
  return (
    <>
      {!isDeleted && (
        <ActionButton
          primary
          label="Produce"
          disabledReason={internalReason(t)}
          onClick={() => setOpen(true)}
        />
      )}
      {open && <ProduceDialog of={t} onClose={() => setOpen(false)} />}
    </>
  )
}
