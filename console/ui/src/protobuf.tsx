import { useEffect, useState } from 'preact/hooks'
import { api, get, type SchemaList, useApi } from './api'
import { ActionDialog, Input, Select } from './forms'

// This file selects the schemas of Protobuf keys and values that have no schema ID. The broker stores
// nothing: the browser tab keeps the choices of each topic and sends them with each request.

type ProtoFile = { name: string; text: string }
export type ProtobufChoice = { files?: ProtoFile[]; subject?: string; message?: string }
export type ProtobufChoices = { key?: ProtobufChoice; value?: ProtobufChoice }

// maxBytes is the API's limit on a request body.
const maxBytes = 1 << 20

const storageKey = (topic: string) => `protobuf:${topic}`

// useProtobuf returns the ProtobufChoices of topic as JSON, or "" if it has none.
export function useProtobuf(topic: string) {
  const [, setChanges] = useState(0)
  useEffect(() => {
    const rerender = () => setChanges(n => n + 1)
    addEventListener('protobuf', rerender)
    return () => removeEventListener('protobuf', rerender)
  }, [])
  return sessionStorage.getItem(storageKey(topic)) ?? ''
}

export const parseChoices = (protobuf: string): ProtobufChoices => JSON.parse(protobuf || '{}')

// recordsPath returns the path of an endpoint that reads records. protobuf is the request's body.
export const recordsPath = (topic: string, endpoint: string, protobuf: string) =>
  api('topics', topic, endpoint) + (protobuf && '/protobuf')

// Selection is a choice in the form. Its files are read on submission.
type Selection = ProtobufChoice & { selected?: File[] }

async function readSelection(selection?: Selection): Promise<ProtobufChoice | undefined> {
  if (!selection?.selected) return selection
  const { selected, message } = selection
  if (selected.reduce((sum, file) => sum + file.size, 0) > maxBytes)
    throw new Error('The files exceed 1 MiB. Use minikafka consume --proto instead.')
  const files = await Promise.all(selected.map(async f => ({ name: f.name, text: await f.text() })))
  return { files, message }
}

function SelectionFields({
  label,
  subjects,
  selection,
  onChange,
}: {
  label: string
  subjects: string[]
  selection?: Selection
  onChange: (selection?: Selection) => void
}) {
  const source = selection?.subject ? `subject:${selection.subject}` : selection ? 'files' : ''
  const names = (selection?.selected ?? selection?.files)?.map(f => f.name).join(', ')
  return (
    <>
      <div class="row">
        <Select
          label={`${label} schema`}
          value={source}
          onInput={e => {
            const { value } = e.currentTarget
            const subject = value.slice('subject:'.length)
            onChange(value === 'files' ? { files: [] } : value ? { subject } : undefined)
          }}
          options={[
            ['', 'None'],
            ['files', 'Local .proto file'],
            ...subjects.map((s): [string, string] => [`subject:${s}`, `Subject ${s}`]),
          ]}
        />
        {selection && (
          <Input
            label={`${label} message`}
            placeholder="The schema's only one"
            value={selection.message ?? ''}
            onInput={e => onChange({ ...selection, message: e.currentTarget.value.trim() })}
          />
        )}
      </div>
      {source === 'files' && (
        <Input
          label={`${label} files`}
          type="file"
          accept=".proto"
          multiple
          hint={names ? `Using ${names}.` : 'Select the file together with those that it imports.'}
          onChange={e => onChange({ ...selection, selected: [...e.currentTarget.files!] })}
        />
      )}
    </>
  )
}

function ProtobufDialog({ topic, onClose }: { topic: string; onClose: () => void }) {
  const protobuf = useProtobuf(topic)
  const [selections, setSelections] = useState<{ key?: Selection; value?: Selection }>(() =>
    parseChoices(protobuf),
  )
  const subjects = useApi<SchemaList>(`${api('schemas')}?details=false&limit=500`, 60)
  const apply = async () => {
    const key = await readSelection(selections.key),
      value = await readSelection(selections.value)
    const body = key || value ? JSON.stringify({ key, value }) : ''
    // The broker rejects a schema that it cannot use.
    if (body)
      await get(`${recordsPath(topic, 'messages', body)}?partition=0&limit=1`, undefined, body)
    sessionStorage.setItem(storageKey(topic), body)
    dispatchEvent(new Event('protobuf'))
    return body ? `This tab now uses Protobuf for ${topic}.` : 'Removed the Protobuf schemas.'
  }
  return (
    <ActionDialog
      label="Apply"
      title="Protobuf without a schema ID"
      onSubmit={apply}
      onClose={onClose}
    >
      <p class="muted">
        Select the schemas with which this browser tab shows, searches, produces and generates the
        records of {topic}. Records with a schema ID need none.
      </p>
      {subjects.error && <p class="notice">Failed to list the schemas: {subjects.error}</p>}
      {(['value', 'key'] as const).map(field => (
        <SelectionFields
          key={field}
          label={field === 'key' ? 'Key' : 'Value'}
          subjects={subjects.data?.items.map(s => s.subject) ?? []}
          selection={selections[field]}
          onChange={selection => setSelections(s => ({ ...s, [field]: selection }))}
        />
      ))}
    </ActionDialog>
  )
}

// ProtobufButton changes nothing in the cluster, so read-only callers can use it.
export function ProtobufButton({ topic }: { topic: string }) {
  const [open, setOpen] = useState(false)
  const isSet = !!useProtobuf(topic)
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        Protobuf{isSet && ' (on)'}
      </button>
      {open && <ProtobufDialog topic={topic} onClose={() => setOpen(false)} />}
    </>
  )
}
