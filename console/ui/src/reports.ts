import { useEffect, useLayoutEffect, useState } from 'preact/hooks'

// Reports collects values from the mounted components, for one notice at the top of the page.
class Reports<T> extends EventTarget {
  readonly values = new Map<object, T>()
}

// gaps holds the messages about the data that the responses on the page lack.
export const gaps = new Reports<string[]>()

// omissions holds the lines about the data that the cluster does not support or permit.
export const omissions = new Reports<string[]>()

// While the console's server does not respond, outages holds the time of each response on the page, or 0.
export const outages = new Reports<number>()

// useReport adds a value while the caller is mounted.
export function useReport<T>(reports: Reports<T>, value?: T) {
  useEffect(() => {
    if (value === undefined) return
    const key = {}
    reports.values.set(key, value)
    reports.dispatchEvent(new Event('change'))
    return () => {
      reports.values.delete(key)
      reports.dispatchEvent(new Event('change'))
    }
  }, [reports, value])
}

export function useReported<T>(reports: Reports<T>): T[] {
  const [values, set] = useState<T[]>([])
  useLayoutEffect(() => {
    const update = () => set([...reports.values.values()])
    reports.addEventListener('change', update)
    return () => reports.removeEventListener('change', update)
  }, [reports])
  return values
}
