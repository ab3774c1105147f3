import type { Redriven, TopicDetail } from './api'
import { pluralize } from './components'
import { Action, DeadEnd, Input, text, TextArea } from './forms'
import { parseChoices, useProtobuf } from './protobuf'
import { internalReason, topicUrl } from './topicactions'
import { send, sentence, withParams, type Write } from './write'

const LeftBehind = ({ of: r }: { of: Redriven }) => (
  <>
    {r.alreadySent > 0 && <p>An earlier run has sent {pluralize(r.alreadySent, 'letter')}.</p>}
    {r.unsendable > 0 && <p>{pluralize(r.unsendable, 'letter')} cannot be sent:</p>}
    {[...r.problems, ...r.warnings.map(sentence)].map(line => (
      <p class="notice">{line}</p>
    ))}
  </>
)

// Redrive sends the dead letters that params select back to the topics that they came from.
export function Redrive(props: { of: TopicDetail; label: string; params: Record<string, string> }) {
  const { of: t, label } = props
  const params = Object.fromEntries(Object.entries(props.params).filter(([, value]) => value))
  const protobuf = parseChoices(useProtobuf(t.name))
  // The dialog keeps the functions of one rendering, so they share this variable.
  let ends: Redriven['ends'] | undefined
  const request = (form: FormData, write: Write, dryRun: boolean): Promise<Redriven> =>
    write('POST', withParams(topicUrl(t, 'redrive'), params), {
      topic: text(form, 'topic'),
      set: text(form, 'set')
        .split('\n')
        .filter(line => line.trim()),
      protobuf,
      dryRun,
      ends: dryRun ? undefined : ends,
    })
  const selection = Object.entries(params).map(([name, value]) => `${name}=${value}`)
  return (
    <Action
      label={label}
      title={`Redrive dead letters of ${t.name}`}
      submitLabel="Send back"
      disabledReason={internalReason(t)}
      preview={async form => {
        const plan = await request(form, send, true)
        ends = plan.ends
        const preview = (
          <>
            <p>{plan.letters ? sentence(plan.example) : 'No letters to send.'}</p>
            <LeftBehind of={plan} />
          </>
        )
        return plan.letters ? preview : new DeadEnd(preview)
      }}
      check={(form, write) => request(form, write, false)}
      onSubmit={async (form, write) => {
        const r = await request(form, write, false)
        const rest = r.unsendable ? ` ${pluralize(r.unsendable, 'letter')} could not be sent.` : ''
        const sent = `Sent ${pluralize(r.sent, 'letter')} back.${rest}`
        return [sent, ...r.warnings.map(sentence)].join(' ')
      }}
    >
      <p>
        {selection.length ? `The records with ${selection.join(', ')}` : 'All records'} go back to
        the topics that their error headers name, unless they have been sent before.
      </p>
      <Input label="Topic" name="topic" hint="The destination of letters without such headers." />
      <TextArea
        label="Repairs"
        name="set"
        rows={2}
        hint="Fields of the value to set, one on each line, such as currency=EUR."
      />
    </Action>
  )
}
