import { HttpError, request, type Effect } from './api'

type Method = 'POST' | 'PUT' | 'PATCH' | 'DELETE'

// A Write sends a request with an optional JSON body. See guard.go for the query parameters that it adds.
export type Write = <T>(method: Method, url: string, body?: object) => Promise<T>

// UnknownOutcome is the error of a change that may have been made.
export class UnknownOutcome extends Error {}

export const withParams = (url: string, params: Record<string, string>): string =>
  `${url}${url.includes('?') ? '&' : '?'}${new URLSearchParams(params)}`

// send is the Write for previews and logins, whose failure leaves nothing in doubt.
export const send = <T>(method: Method, url: string, body?: object, headers?: object): Promise<T> =>
  request<T>(url, {
    method,
    headers: { 'Content-Type': 'application/json', ...headers },
    body: body && JSON.stringify(body),
  })

// checkOnly is the Write that changes nothing, and returns Effects whatever the endpoint.
export const checkOnly: Write = (method, url, body) =>
  send(method, withParams(url, { check: 'true' }), body)

// LostWrite is a dialog's last request, if its response has not arrived.
export type LostWrite = { request?: string; key?: string }

// crypto.randomUUID is missing on plain HTTP.
const randomKey = (): string => crypto.getRandomValues(new Uint32Array(4)).join('-')

// confirmedWrite returns the Write that accepts the effects that a dialog shows, and no other kinds.
export function confirmedWrite(shown: Effect[], lost: LostWrite): Write {
  return async <T>(method: Method, url: string, body?: object): Promise<T> => {
    const params = {
      ask: 'true',
      allowDataLoss: String(shown.some(e => e.kind === 'dataLoss' || e.kind === 'deletion')),
      allowWiderAccess: String(shown.some(e => e.kind === 'widerAccess')),
      yes: String(shown.some(e => e.kind === 'disruption')),
    }
    // With the same key, the broker returns the result of the lost request instead of repeating it.
    const text = JSON.stringify([method, url, body])
    if (lost.request !== text) Object.assign(lost, { request: text, key: randomKey() })
    try {
      return await send<T>(method, withParams(url, params), body, { 'Idempotency-Key': lost.key })
    } catch (e) {
      // A server error without the console's JSON comes from a proxy.
      if (!(e instanceof HttpError) || (!e.body && (e.status >= 500 || e.status < 300)))
        throw new UnknownOutcome(
          'The response was lost, so it is unknown whether the change was made. Submit it again to find out: unless the broker restarts, it is applied only once.',
        )
      lost.request = undefined
      throw e.body?.outcomeUnknown
        ? new UnknownOutcome(`${sentence(e.message)} Check the result before you repeat it.`)
        : e
    }
  }
}

export const sentence = (clause: string): string =>
  `${clause.charAt(0).toUpperCase()}${clause.slice(1).replace(/\.?$/, '.')}`
