import { type Lock, type LockMember } from './api'
import { Badge, link, ListPage } from './components'

const maxWaitersShown = 5

const Contender = ({ of }: { of: LockMember }) => <div title={of.id}>{of.clientId} <span class="muted">on {of.host}</span></div>

export const Locks = () =>
  <ListPage<Lock> name="Locks" columns={['Lock', 'State', '#Last token', 'Holder', 'Value', 'Waiters']}
    emptyMessage="No locks. Run a command under a lock with: minikafka lock run NAME -- COMMAND"
    row={l => <tr key={l.name}>
      <td><a href={link('groups', 'minikafka.lock.' + l.name)}>{l.name}</a></td>
      <td>{l.holder ? <Badge kind="good">Held</Badge> : l.waiters.length ? <Badge kind="warn">Acquiring</Badge> : <Badge kind="plain">Free</Badge>}</td>
      <td class="n">{l.token < 0 ? '–' : l.token}</td>
      <td>{l.holder && <Contender of={l.holder} />}</td>
      <td>{l.value}</td>
      <td>
        {l.waiters.slice(0, maxWaitersShown).map(m => <Contender key={m.id} of={m} />)}
        {l.waiters.length > maxWaitersShown && <div class="muted">and {l.waiters.length - maxWaitersShown} more</div>}
      </td>
    </tr>} />
