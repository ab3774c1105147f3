import { render, type ComponentChildren } from 'preact'
import { useEffect, useErrorBoundary, useRef, useState } from 'preact/hooks'
import 'uplot/dist/uPlot.min.css'
import './style.css'
import { api, errorMessage, useApi, type Session } from './api'
import { Badge, ErrorMessage, IncompleteNotice, OmissionNotice, SessionContext } from './components'
import { ActionHost, Input, Notifications, notify } from './forms'
import { Navigation } from './navigation'
import { OutageNotice } from './outage'
import { homePage, presentPages } from './pages'
import { currentPath } from './router'
import { send } from './write'

// endReasons explains the values of Session.endReason; see closeSession in login.go.
const endReasons: { [reason: string]: string } = {
  revoked: 'Your password was changed, or your user was deleted.',
  expired: 'A session lasts for an hour without use, and for twelve hours at most.',
  evicted: 'It has made room for a newer one, because too many were open.',
}

const SessionEnd = ({ of }: { of: Session }) => (
  <p class="notice" role="status">
    Your session has ended. {endReasons[of.endReason ?? '']}
  </p>
)

function LoginForm({ notice, onLogin }: { notice: ComponentChildren; onLogin: () => void }) {
  const [error, setError] = useState<string>()
  const [busy, setBusy] = useState(false)
  return (
    <form
      class="login"
      onSubmit={async e => {
        e.preventDefault()
        const form = e.currentTarget
        const credentials = new FormData(form)
        setBusy(true)
        setError(undefined)
        try {
          await send('POST', api('session'), {
            user: credentials.get('user'),
            password: credentials.get('password'),
          })
          form.reset()
          if (location.hash === '#/login') location.hash = '#/'
          onLogin()
        } catch (e) {
          setError(errorMessage(e))
        }
        setBusy(false)
      }}
    >
      <h1>Log in</h1>
      <p class="muted">
        Use your Kafka SASL credentials. Your ACLs determine what you can view and change.
      </p>
      {notice}
      <Input label="User" name="user" required autocomplete="username" />
      <Input
        label="Password"
        name="password"
        type="password"
        required
        autocomplete="current-password"
      />
      <ErrorMessage of={error} />
      <button type="submit" class="primary" disabled={busy}>
        Log in
      </button>
    </form>
  )
}

// ErrorBoundary replaces a page that failed to render, which would otherwise look incomplete.
function ErrorBoundary({ children }: { children: ComponentChildren }) {
  const [error] = useErrorBoundary(e => console.error(e))
  return error ? (
    <ErrorMessage of={`Failed to display this page: ${error}. Reload it to retry.`} />
  ) : (
    children
  )
}

function App() {
  const [path, navigate] = useState(currentPath)
  const [menuOpen, setMenuOpen] = useState(false) // Narrow screens collapse the navigation.
  const main = useRef<HTMLElement>(null)
  useEffect(() => {
    const onHashChange = () => {
      navigate(currentPath())
      setMenuOpen(false)
      scrollTo(0, 0)
    }
    addEventListener('hashchange', onHashChange)
    return () => removeEventListener('hashchange', onHashChange)
  }, [])
  const { data: session, error, refresh } = useApi<Session>(api('session'), 60)
  useEffect(() => {
    addEventListener('sessionexpired', refresh)
    return () => removeEventListener('sessionexpired', refresh)
  }, [refresh])
  const page = presentPages(session).find(p => p.path === path[0]) ?? homePage
  const resource = [session?.user, page.path, path[1]].join('/')
  useEffect(() => {
    document.title = [path[1], page.title, 'Mini Kafka'].filter(Boolean).join(' · ')
  }, [path, page.title])
  // Move the focus to the new page, as a full page load would. Switching tabs keeps the focus.
  useEffect(() => {
    if (!main.current!.contains(document.activeElement))
      main.current!.focus({ preventScroll: true })
  }, [resource])
  const wasLoggedIn = useRef(false)
  if (session?.user) wasLoggedIn.current = true
  const hasEnded = session && !session.user && (wasLoggedIn.current || !!session.endReason)
  const showLogin = session?.login && !session.user && (session.deniedReason || path[0] === 'login')
  return (
    <>
      <button type="button" class="skip" onClick={() => main.current!.focus()}>
        Skip to content
      </button>
      <header class={menuOpen ? 'open' : undefined}>
        <a class="brand" href="#/">
          <img src="/icon.svg" alt="" width="24" height="24" />
          Mini Kafka
        </a>
        <button
          type="button"
          class="menu"
          aria-expanded={menuOpen}
          aria-controls="navigation"
          onClick={() => setMenuOpen(!menuOpen)}
        >
          Menu
        </button>
        <Navigation session={session} current={showLogin ? undefined : page} />
        <div class="account">
          {session?.cluster && <b title="Cluster">{session.cluster}</b>}
          {session?.readOnlyReason && !session.deniedReason && (
            <span title={session.readOnlyReason}>
              <Badge kind="plain">Read-only</Badge>
            </span>
          )}
          {session?.user ? (
            <>
              <b>{session.user}</b>
              <button
                type="button"
                class="quiet"
                onClick={async () => {
                  await send('DELETE', api('session')).catch(e =>
                    notify(`You may still be logged in. ${errorMessage(e)}`),
                  )
                  refresh()
                }}
              >
                Log out
              </button>
            </>
          ) : (
            session?.login && <a href="#/login">Log in</a>
          )}
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        <OutageNotice />
        <IncompleteNotice />
        {/* The page now has the permissions of an anonymous user. */}
        {session?.endReason && !showLogin && <SessionEnd of={session} />}
        <div key={resource} class="page">
          {showLogin ? (
            <LoginForm notice={hasEnded && <SessionEnd of={session} />} onLogin={refresh} />
          ) : (
            (session || error) && (
              <SessionContext.Provider value={session}>
                <ErrorBoundary>
                  <ActionHost>{page.render(path[1], path[2])}</ActionHost>
                </ErrorBoundary>
              </SessionContext.Provider>
            )
          )}
        </div>
        <OmissionNotice />
        <Notifications />
      </main>
    </>
  )
}

render(<App />, document.getElementById('app')!)
