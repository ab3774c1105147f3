import type { Generated, TopicDetail } from './api'
import { pluralize } from './components'
import { Action, Input, text, TextArea } from './forms'
import { indentJson } from './json'
import { MessageInput } from './produce'
import { parseChoices, useProtobuf } from './protobuf'
import { internalReason, topicUrl } from './topicactions'
import { send, type Write } from './write'

// Generate produces made-up records. Its preview is the first one.
export function Generate({ of: t, label }: { of: TopicDetail; label: string }) {
  const protobuf = parseChoices(useProtobuf(t.name))
  const schemaOf = (form: FormData, field: 'key' | 'value') => {
    if (protobuf[field]) return { protobuf: protobuf[field] }
    const message = text(form, `${field}Message`)
    return message ? { subject: `${t.name}-${field}`, message } : undefined
  }
  const request = (form: FormData, write: Write, dryRun: boolean): Promise<Generated> =>
    write('POST', topicUrl(t, 'generate'), {
      count: Number(form.get('count')),
      keyField: text(form, 'keyField'),
      sample: text(form, 'sample'),
      keySchema: schemaOf(form, 'key'),
      valueSchema: schemaOf(form, 'value'),
      dryRun,
    })
  return (
    <Action
      holdsDraft
      label={label}
      title={`Generate records in ${t.name}`}
      submitLabel="Generate"
      disabledReason={internalReason(t)}
      preview={async form => {
        const { subject, first } = await request(form, send, true)
        const plain = protobuf.value ? 'as Protobuf without a schema ID' : 'as plain JSON'
        return (
          <>
            <p>The values look like this, {subject ? `encoded with ${subject}` : plain}:</p>
            <div class="content" role="group" aria-label="Example" tabIndex={0}>
              {indentJson(first)}
            </div>
          </>
        )
      }}
      check={(form, write) => request(form, write, false)}
      onSubmit={async (form, write) =>
        `Generated ${pluralize((await request(form, write, false)).count, 'record')}.`
      }
    >
      <div class="row">
        <Input label="Records" name="count" type="number" min={1} defaultValue="100" required />
        <Input
          label="Key field"
          name="keyField"
          placeholder="None"
          hint="A field of the value, such as id."
        />
      </div>
      {!protobuf.value && (
        <MessageInput label="Value" name="valueMessage" subject={`${t.name}-value`} />
      )}
      {!protobuf.key && <MessageInput label="Key" name="keyMessage" subject={`${t.name}-key`} />}
      <TextArea
        label="Sample"
        name="sample"
        rows={3}
        hint="A JSON record to imitate. Without one, the values follow the topic's schema, or are example orders."
      />
    </Action>
  )
}
