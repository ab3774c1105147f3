// Connects MiniSearch to Zensical's search dialog. build.py bundles this file in place of the theme's search worker.
// See docs/design/packaging.md.
import MiniSearch from 'minisearch'
import { pageWeight, termsOf, wordsOf } from './search-config.js'

// The message types of the dialog.
const SETUP = 0, READY = 1, QUERY = 2, RESULT = 3
const MAX_RESULTS = 30
// The dialog sends absolute URLs, and this script is in assets/javascripts/workers.
const SITE_URL = new URL('../../../', self.location).href

const index = new MiniSearch({
  fields: ['title', 'pageTitle', 'text'],
  tokenize: html => wordsOf(html).map(({ word }) => word),
  processTerm: termsOf,
  searchOptions: {
    boost: { title: 2 },
    // The last word may be incomplete.
    prefix: (_, i, terms) => i === terms.length - 1,
  },
})
let sections = []

// Returns the ranges to highlight in a field. The excerpt starts at the first, so they start at the densest passage.
function highlight(field, { id, terms }) {
  const matches = wordsOf(sections[id][field]).filter(({ word }) => termsOf(word).some(term => terms.includes(term)))
  const densities = matches.map(({ start }) =>
    new Set(matches.filter(match => match.start >= start && match.start < start + 100).map(({ word }) => word)).size)
  const ranges = matches.map(({ word, start }, i) => {
    // Chinese words overlap, but ranges must not.
    const end = Math.min(start + word.length, matches[i + 1]?.start ?? Infinity)
    return { start, end, value: end - start }
  })
  return { field, value: { highlight: { ranges: ranges.slice(densities.indexOf(Math.max(...densities))) } } }
}

self.onmessage = ({ data: { type, data } }) => {
  if (type === SETUP) {
    sections = data.items.map(({ title, text, path, location }, id) => (
      { id, title, text, pageTitle: path.at(-1), path: location.replace(SITE_URL, '') }))
    index.addAll(sections)
    self.postMessage({ type: READY })
  } else if (type === QUERY) {
    const results = index.search(data.input, { boostDocument: id => pageWeight(sections[id].path, data.input) })
    const items = results.slice(0, MAX_RESULTS).map(result => (
      { id: result.id, matches: [highlight('title', result), highlight('text', result)] }))
    self.postMessage({ type: RESULT, data: { items, pagination: { total: items.length } } })
  }
}
