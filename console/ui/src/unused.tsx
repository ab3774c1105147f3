// The parts of the lists that find and delete the topics and groups that nobody uses.
import { useRef } from 'preact/hooks'
import { api, type DeletionPlan, type Topic, type TopicGroups } from './api'
import { formatDuration, formatTime, pluralize } from './components'
import { Action, DeadEnd, Input } from './forms'
import { link } from './router'
import { Joined } from './table'
import { send, sentence, type Write } from './write'

export function LastWrite({ of: { lastWrite: last } }: { of: Topic }) {
  if (!last?.time) return last?.isKnown ? 'never' : 'unknown'
  const age = Date.now() - Date.parse(last.time)
  return (
    <span title={`Highest timestamp: ${formatTime(last.time)}`}>
      {age < 60_000 ? 'just now' : `${formatDuration(age)} ago${last.isKnown ? '' : ' or later'}`}
    </span>
  )
}

// maxShownGroups is one less than the server returns, so a further group shows that there are more.
const maxShownGroups = 3

export function GroupsOfTopic({ topic, of }: { topic: string; of?: TopicGroups }) {
  const groups = of?.byTopic[topic]
  if (!groups) return '–'
  const items = groups.slice(0, maxShownGroups).map(g => (
    <>
      <a class="underlined" href={link('groups', g.name)}>
        {g.name}
      </a>
      {g.memberCount === 0 && <span class="muted"> (no members)</span>}
    </>
  ))
  if (groups.length > maxShownGroups)
    items.push(
      <a class="underlined" href={link('topics', topic, 'consumers')}>
        more
      </a>,
    )
  else if (!of.isComplete) items.push(<span>{items.length ? 'perhaps more' : 'unknown'}</span>)
  return items.length ? <Joined of={items} /> : 'none'
}

export function DeleteMatching({ kind }: { kind: 'topic' | 'group' }) {
  const names = useRef<string[]>([])
  const request = (form: FormData, write: Write, dryRun = false) =>
    write<DeletionPlan>('POST', api(`delete-${kind}s`), {
      pattern: form.get('pattern'),
      dryRun,
      names: names.current,
    })
  return (
    <Action
      danger
      label="Delete by pattern"
      submitLabel={`Delete ${kind}s`}
      confirmText="delete"
      preview={async form => {
        const plan = await request(form, send, true)
        names.current = plan.names
        const summary = (
          <>
            <p>The pattern selects {pluralize(plan.names.length, kind)}.</p>
            {plan.skipped.map(reason => (
              <p>{sentence(reason)}</p>
            ))}
          </>
        )
        return plan.names.length ? summary : new DeadEnd(summary)
      }}
      check={request}
      onSubmit={async (form, write) =>
        `Deleted ${pluralize((await request(form, write)).names.length, kind)}.`
      }
    >
      <Input
        label="Pattern"
        name="pattern"
        required
        hint="A regular expression that matches a whole name, such as test-.*"
      />
    </Action>
  )
}
