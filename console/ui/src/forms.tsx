import { createContext, type ComponentChildren, type ComponentProps } from 'preact'
import { useContext, useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { errorMessage, HttpError, refreshAll, type Effect, type Effects } from './api'
import { ErrorMessage, SessionContext } from './components'
import {
  checkOnly,
  confirmedWrite,
  sentence,
  UnknownOutcome,
  type LostWrite,
  type Write,
} from './write'

type Labeled = { label: string; hint?: ComponentChildren }

function Field({
  label,
  hint,
  control,
}: Labeled & { control: (ids: { id: string; 'aria-describedby'?: string }) => ComponentChildren }) {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {control({ id, 'aria-describedby': hint ? `${id}-hint` : undefined })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  )
}

// The form fields pass their other properties to the HTML element. To place fields side by side,
// wrap them in <div class="row">.

export const Input = ({ label, hint, ...props }: Labeled & ComponentProps<'input'>) => (
  <Field
    label={label}
    hint={hint}
    control={ids => <input autocomplete="off" {...ids} {...props} />}
  />
)

export const TextArea = ({ label, hint, ...props }: Labeled & ComponentProps<'textarea'>) => (
  <Field
    label={label}
    hint={hint}
    control={ids => <textarea spellcheck={false} {...ids} {...props} />}
  />
)

// An Option is a value or a [value, title] pair.
type Option = string | [string, string]

export const Options = ({ of }: { of: Option[] }) => (
  <>
    {of.map(o =>
      typeof o === 'string' ? <option value={o}>{o}</option> : <option value={o[0]}>{o[1]}</option>,
    )}
  </>
)

export const Select = ({
  label,
  hint,
  options,
  ...props
}: Labeled & { options: Option[] } & ComponentProps<'select'>) => (
  <Field
    label={label}
    hint={hint}
    control={ids => (
      <select {...ids} {...props}>
        <Options of={options} />
      </select>
    )}
  />
)

export const Checkbox = ({
  label,
  ...props
}: { label: string } & Omit<ComponentProps<'input'>, 'role' | 'type' | 'list'>) => (
  <label class="checkbox">
    <input type="checkbox" {...props} /> {label}
  </label>
)

// text returns a form field's value without surrounding whitespace, or "" if the field is absent.
export const text = (form: FormData, name: string) => String(form.get(name) ?? '').trim()

// notify shows a message for a few seconds. It remains visible across navigation.
export const notify = (message: ComponentChildren) =>
  dispatchEvent(new CustomEvent('notify', { detail: message }))

export function Notifications() {
  const [message, setMessage] = useState<ComponentChildren>()
  useEffect(() => {
    let timer = 0
    const show = (e: Event) => {
      setMessage((e as CustomEvent).detail)
      clearTimeout(timer)
      timer = window.setTimeout(() => setMessage(undefined), 8000)
    }
    addEventListener('notify', show)
    return () => removeEventListener('notify', show)
  }, [])
  return (
    <div class="notifications" role="status">
      {message && (
        <p>
          <span>{message}</span>
          <button
            type="button"
            class="quiet"
            aria-label="Dismiss"
            onClick={() => setMessage(undefined)}
          >
            ×
          </button>
        </p>
      )}
    </div>
  )
}

// Dialog is a modal dialog that is open while it is mounted. The browser traps the focus in it,
// closes it on Escape and then restores the focus. With holdsDraft, Escape asks before it discards any input.
export function Dialog({
  title,
  wide,
  holdsDraft,
  onClose,
  children,
}: {
  title: string
  wide?: boolean
  holdsDraft?: boolean
  onClose: () => void
  children: ComponentChildren
}) {
  const dialog = useRef<HTMLDialogElement>(null)
  const id = useId()
  useLayoutEffect(() => dialog.current!.showModal(), [])
  const [draft, setDraft] = useState<'edited' | 'asked'>()
  return (
    <dialog
      ref={dialog}
      class={wide ? 'wide' : undefined}
      aria-labelledby={id}
      onClose={onClose}
      onInput={() => holdsDraft && setDraft('edited')}
      onCancel={e => {
        if (draft !== 'edited' || e.target !== e.currentTarget) return
        e.preventDefault()
        setDraft('asked')
      }}
    >
      <h2 id={id}>{title}</h2>
      <ErrorMessage
        reveal
        of={
          draft === 'asked'
            ? 'Discard what you have entered? Press Escape again to discard it.'
            : undefined
        }
      />
      {children}
    </dialog>
  )
}

export const CancelButton = ({ label = 'Cancel' }: { label?: string }) => (
  <button type="button" onClick={e => e.currentTarget.closest('dialog')!.close()}>
    {label}
  </button>
)

// Menu is a button that shows its children, which are Actions, as a list.
export function Menu({ label, children }: { label: string; children: ComponentChildren }) {
  const [open, setOpen] = useState(false)
  const menu = useRef<HTMLDivElement>(null),
    button = useRef<HTMLButtonElement>(null)
  useLayoutEffect(() => {
    if (!open) return
    const controller = new AbortController(),
      { signal } = controller
    // The focus returns to the button, so that a dialog restores it there.
    const close = () => {
      setOpen(false)
      button.current!.focus()
    }
    const closeIfOutside = (e: Event) => menu.current!.contains(e.target as Node) || setOpen(false)
    addEventListener('pointerdown', closeIfOutside, { signal })
    addEventListener('focusin', closeIfOutside, { signal })
    addEventListener('keydown', e => e.key === 'Escape' && close(), { signal })
    menu.current!.lastElementChild!.addEventListener('click', close, { signal, capture: true })
    return () => controller.abort()
  }, [open])
  return (
    <div ref={menu} class="dropdown">
      <button
        ref={button}
        type="button"
        class="disclosure"
        aria-expanded={open}
        onClick={() => setOpen(!open)}
      >
        {label}
      </button>
      <div class={open ? 'items open' : 'items'}>{children}</div>
    </div>
  )
}

type ActionButtonProps = {
  label: string // The button's text.
  title?: string // The dialog's title and the accessible name of a quiet button. Defaults to label.
  primary?: boolean // Highlights the page's main action.
  quiet?: boolean // Renders the button as a link, for table rows.
  danger?: boolean // Marks a destructive action.
  disabledReason?: string
}

// DeadEnd is a preview that explains why there is nothing to submit.
export class DeadEnd {
  constructor(readonly explanation: ComponentChildren) {}
}

type ActionProps = ActionButtonProps & {
  submitLabel?: string // Defaults to label.
  wide?: boolean
  holdsDraft?: boolean // See Dialog.
  confirmText?: string // Text that the user must type if the action has effects.
  // preview runs before the first submission and after each edit. The user confirms its result,
  // unless that is a DeadEnd.
  preview?: (form: FormData) => Promise<ComponentChildren | DeadEnd>
  // check sends the action's request through write and returns the response. The dialog then shows the effects
  // when it opens, or with the preview. Without check, it shows them if the broker refuses the submission.
  check?: (form: FormData, write: Write) => Promise<unknown>
  // onSubmit performs the action and returns the success message. The dialog shows its error.
  onSubmit: (form: FormData, write: Write) => Promise<ComponentChildren>
  // errorField returns the name of the CodeEditor that shows an error, if it belongs to one.
  errorField?: (message: string) => string | undefined
  children?: ComponentChildren // The explanation and the form fields.
}

// FieldErrorContext holds the error of the enclosing form if it belongs to a field.
export const FieldErrorContext = createContext<{ field: string; message: string } | undefined>(
  undefined,
)

const OpenActionContext = createContext<((action: ActionProps) => void) | undefined>(undefined)

// ActionHost holds the dialog of the Actions among its children. The dialog keeps the properties with
// which it was opened, so that polling neither closes it nor changes what it applies to.
export function ActionHost({ children }: { children: ComponentChildren }) {
  const [action, open] = useState<ActionProps>()
  return (
    <OpenActionContext.Provider value={open}>
      {children}
      {action && <ActionDialog {...action} onClose={() => open(undefined)} />}
    </OpenActionContext.Provider>
  )
}

// Action is a button that opens a dialog for a write operation. After a successful operation, all
// data on the page is reloaded.
export function Action(props: ActionProps) {
  const open = useContext(OpenActionContext)!
  return <ActionButton {...props} onClick={() => open(props)} />
}

// ActionButton is disabled for read-only callers.
export function ActionButton(props: ActionButtonProps & { onClick: () => void }) {
  const session = useContext(SessionContext)
  const { label, title = label, quiet } = props
  const reason = session
    ? session.readOnlyReason || props.disabledReason
    : 'The session has not loaded.'
  const classes = [quiet && 'quiet', props.primary && 'primary', props.danger && 'danger']
    .filter(Boolean)
    .join(' ')
  // Unlike disabled, aria-disabled keeps the button focusable, so that it can explain the reason.
  return (
    <button
      type="button"
      class={classes}
      aria-haspopup="dialog"
      aria-label={quiet ? title : undefined}
      aria-disabled={reason ? true : undefined}
      title={reason || undefined}
      onClick={() => (reason ? notify(reason) : props.onClick())}
    >
      {label}
    </button>
  )
}

export const ActionDialog = (props: ActionProps & { onClose: () => void }) => (
  <Dialog
    title={props.title ?? props.label}
    wide={props.wide}
    holdsDraft={props.holdsDraft}
    onClose={props.onClose}
  >
    <ActionForm {...props} />
  </Dialog>
)

// consentLabels names the consent to each kind of side effect. The first that applies is shown.
const consentLabels = [
  ['widerAccess', 'Allow wider access'],
  ['dataLoss', 'Allow data loss'],
  ['disruption', 'Let consumers receive this'],
]

// EffectList shows what a change destroys or opens up, and the field with which the user accepts that.
function EffectList({ of, confirmText }: { of: Effect[]; confirmText?: string }) {
  const consent = consentLabels.find(([kind]) => of.some(e => e.kind === kind))?.[1]
  return (
    <>
      <div class="notice effects" role="status">
        {of.map(e => (
          <p>{sentence(e.message)}</p>
        ))}
      </div>
      {confirmText !== undefined ? (
        <Input label={`Type “${confirmText}” to confirm`} name="confirmation" required />
      ) : (
        consent && <Checkbox label={consent} name="consent" required />
      )}
    </>
  )
}

function ActionForm({
  label,
  submitLabel = label,
  danger,
  confirmText,
  preview,
  check,
  onSubmit,
  errorField,
  children,
}: ActionProps) {
  const [busy, setBusy] = useState(false)
  const [error, setError] = useState<string>()
  const [previewed, setPreviewed] = useState<ComponentChildren | DeadEnd>()
  const [effects, setEffects] = useState<Effect[]>([])
  const [isChecking, setChecking] = useState(!!check && !preview)
  const edits = useRef(0),
    lost = useRef<LostWrite>({})
  const field = error && errorField?.(error)
  const needsPreview = preview && (previewed === undefined || previewed instanceof DeadEnd)
  const readEffects = async (data: FormData) =>
    check ? ((await check(data, checkOnly)) as Effects).effects : []
  // biome-ignore lint/correctness/useExhaustiveDependencies: it runs once, when the dialog opens
  useLayoutEffect(() => {
    if (!isChecking) return
    readEffects(new FormData())
      .then(setEffects, e => setError(errorMessage(e)))
      .finally(() => setChecking(false))
  }, [])
  const submit = async (form: HTMLFormElement) => {
    const data = new FormData(form),
      editsAtSubmit = edits.current
    if (needsPreview) {
      const result = await preview(data),
        found = await readEffects(data)
      if (edits.current !== editsAtSubmit) return
      setPreviewed(result ?? null)
      setEffects(found)
      return
    }
    if (effects.length && confirmText !== undefined && data.get('confirmation') !== confirmText)
      throw new Error(`The confirmation does not match “${confirmText}”.`)
    try {
      notify(await onSubmit(data, confirmedWrite(effects, lost.current)))
    } catch (e) {
      const refused = e instanceof HttpError && e.body?.effects
      if (!refused || !form.isConnected) throw e
      if (edits.current === editsAtSubmit) setEffects(refused)
      return
    }
    form.closest('dialog')?.close()
    refreshAll()
  }
  return (
    <form
      onSubmit={async e => {
        e.preventDefault()
        if (busy) return
        const form = e.currentTarget
        setBusy(true)
        setError(undefined)
        try {
          await submit(form)
        } catch (e) {
          const isUnknown = e instanceof UnknownOutcome
          // The dialog may have been closed during the request, and the login form replaces it after a 401.
          const hasSessionEnded = e instanceof HttpError && e.status === 401
          if (form.isConnected && !hasSessionEnded) setError(errorMessage(e))
          else if (isUnknown) notify(`${label}: it is unknown whether the change was made.`)
          else notify(`${label} failed: ${errorMessage(e)}`)
          // The page may be what is out of date.
          if (isUnknown || (e instanceof HttpError && e.status === 409)) refreshAll()
        }
        setBusy(false)
      }}
    >
      <div
        class="fields"
        aria-busy={isChecking}
        onInput={() => {
          edits.current++
          setPreviewed(undefined)
          setEffects([])
        }}
      >
        <FieldErrorContext.Provider value={field ? { field, message: error } : undefined}>
          {children}
        </FieldErrorContext.Provider>
      </div>
      {previewed && (
        <div class="fields">{previewed instanceof DeadEnd ? previewed.explanation : previewed}</div>
      )}
      {effects.length > 0 && (
        // The key discards a consent that was given for other effects.
        <EffectList key={JSON.stringify(effects)} of={effects} confirmText={confirmText} />
      )}
      {!field && <ErrorMessage of={error} reveal />}
      <div class="buttons">
        <CancelButton />
        <button
          type="submit"
          class={(danger && !needsPreview) || effects.length ? 'primary danger' : 'primary'}
          aria-busy={busy}
        >
          {needsPreview ? 'Preview' : submitLabel}
        </button>
      </div>
    </form>
  )
}
