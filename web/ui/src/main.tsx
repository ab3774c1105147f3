import { render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import 'uplot/dist/uPlot.min.css'
import './style.css'
import { Acls, Connections, Quotas, Users } from './access'
import { api, mutate, errorMessage, useApi, type Session } from './api'
import { BrokerPage, Overview } from './cluster'
import { GroupPage, Groups } from './groups'
import { Locks } from './locks'
import { MessagesPage } from './messages'
import { ErrorMessage, SessionContext } from './components'
import { TopicPage, Topics } from './topics'

const decode = (part: string) => { try { return decodeURIComponent(part) } catch { return part } }
const currentPath = () => location.hash.replace(/^#?\/?/, '').split('/').map(decode)

const tabs = [['', 'Overview'], ['topics', 'Topics'], ['groups', 'Groups'], ['locks', 'Locks'],
  ['connections', 'Connections'], ['users', 'Users'], ['acls', 'ACLs'], ['quotas', 'Quotas']] as const

function Page({ path: [kind, name, part] }: { path: string[] }) {
  if (kind === 'topics' && name && part === 'messages') return <MessagesPage topic={name} />
  if (kind === 'topics') return name ? <TopicPage topic={name} /> : <Topics />
  if (kind === 'groups') return name ? <GroupPage group={name} /> : <Groups />
  if (kind === 'locks') return <Locks />
  if (kind === 'brokers' && name) return <BrokerPage broker={name} />
  if (kind === 'connections') return <Connections />
  if (kind === 'users') return <Users />
  if (kind === 'acls') return <Acls />
  if (kind === 'quotas') return <Quotas />
  return <Overview />
}

function LoginForm({ onLogin }: { onLogin: () => void }) {
  const [error, setError] = useState<string>()
  const [busy, setBusy] = useState(false)
  return <form class="login" onSubmit={async e => {
    e.preventDefault()
    const form = e.currentTarget
    const credentials = new FormData(form)
    setBusy(true)
    setError(undefined)
    try {
      await mutate('POST', api('session'), { user: credentials.get('user'), password: credentials.get('password') })
      form.reset()
      if (location.hash === '#/login') location.hash = '#/'
      onLogin()
    } catch (e) { setError(errorMessage(e)) }
    setBusy(false)
  }}>
    <h1>Log in</h1>
    <p class="muted">Use your Kafka SASL credentials. Your ACLs determine what you can view and change.</p>
    <label>User <input name="user" required autocomplete="username" /></label>
    <label>Password <input name="password" type="password" required autocomplete="current-password" /></label>
    <ErrorMessage of={error} />
    <button disabled={busy}>Log in</button>
  </form>
}

function App() {
  const [path, navigate] = useState(currentPath)
  useEffect(() => {
    const onHashChange = () => { navigate(currentPath()); scrollTo(0, 0) }
    addEventListener('hashchange', onHashChange)
    return () => removeEventListener('hashchange', onHashChange)
  }, [])
  useEffect(() => { document.title = [...path.filter(Boolean).reverse(), 'Mini Kafka'].join(' · ') }, [path])
  const { data: session, error, refresh } = useApi<Session>(api('session'), 60)
  useEffect(() => {
    addEventListener('sessionexpired', refresh)
    return () => removeEventListener('sessionexpired', refresh)
  }, [])
  const tab = path[0] === 'brokers' ? '' : path[0]
  return <>
    <header>
      <a class="brand" href="#/"><img src="/icon.svg" alt="" width="22" height="22" />Mini Kafka</a>
      <nav aria-label="Main navigation">
        {tabs.map(([to, title]) => <a href={'#/' + to} aria-current={tab === to ? 'page' : undefined}>{title}</a>)}
      </nav>
      {session?.user ? <span class="account">{session.user} <button class="quiet" onClick={async () => { await mutate('DELETE', api('session')); refresh() }}>Log out</button></span>
        : session?.login && <a class="account" href="#/login">Log in</a>}
    </header>
    <main key={[session?.user, ...path].join('/')}>{session?.login && !session.user && (session.deniedReason || path[0] === 'login') ? <LoginForm onLogin={refresh} />
      : (session || error) && <SessionContext.Provider value={session}><Page path={path} /></SessionContext.Provider>}</main>
  </>
}

render(<App />, document.getElementById('app')!)
