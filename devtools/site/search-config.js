// The weights, synonyms and word boundaries of the site's search.
import { stem } from 'porter2'

// The first pattern that matches a section's path in the site gives its weight. The default is 1.
const PAGE_WEIGHTS = [
  [/troubleshooting|recipes/, 1.25],
  [/^learn\/course\//, 0.45],
  [/^(reference\/|glossary|performance)/, 0.7],
  [/^learn\//, 0.85],
]
// A query in one language also finds pages in the other, with these weights.
const CHINESE_PAGE_WEIGHT = 0.2, ENGLISH_PAGE_WEIGHT = 0.7

// Each line has a term of the documentation, followed by the words that readers use for it.
// A Chinese word is given by its first two characters.
const SYNONYMS = `
  record message msg event 消息
  topic 主题
  partition 分区
  offset 偏移 位移
  rebalance 重平 再平 再均
  lag backlog 积压 堆积
  backup 备份
  monitor 监控
  upgrade 升级
  config configuration configure setting property 配置
  delete remove erase decommission
  purge clear wipe truncate
  reset rewind replay reprocess reread
  redrive resend dlq dlt
  add increase
  change alter modify update
  produce send publish
  get receive
  large big huge
  several multiple
  retention ttl
  keep persist persistent
  wsl wsl2
  disappear vanish
  login authentication authenticate auth
  tls ssl
  console ui gui
  kubernetes k8s
  go golang
  node.js nodejs
  .net dotnet c# csharp`
const STOP_WORDS = new Set(`a an and are as at be been being by can could do does for from how i if in into is it its
  me my need of on or s should so that the there this to using was what when where which why will with would you your
  如何 怎么 怎样 什么`.split(/\s+/))

// Chinese has no spaces, so each pair of adjacent characters is a word. The group captures the second character.
const WORD = /(?<!\w)\.net\b|c#|node\.js|[a-z\d]+|[一-鿿](?=([一-鿿]))/gi

const synonyms = new Map(SYNONYMS.trim().split('\n').flatMap(line => {
  const stems = line.trim().split(' ').map(word => stem(word))
  return stems.map(word => [word, stems[0]])
}))

// Returns the words of an HTML text, with their positions.
export function wordsOf(html) {
  const text = html.replace(/<[^>]*>|&\w+;/g, markup => ' '.repeat(markup.length))
  return Array.from(text.matchAll(WORD), match => ({ word: match[0] + (match[1] ?? ''), start: match.index }))
}

// Returns the terms under which a word is indexed. The parts of a name such as RecordTooLargeException are terms too.
export function termsOf(word) {
  const parts = /^([A-Z][a-z]+){3,}$/.test(word) ? word.split(/(?=[A-Z])/) : []
  return [word, ...parts]
    .map(part => part.toLowerCase())
    .filter(part => !STOP_WORDS.has(part))
    .map(part => stem(part))
    .map(term => synonyms.get(term) ?? term)
}

// Returns the factor for the score of a section, given its path in the site.
export function pageWeight(path, query) {
  const weight = PAGE_WEIGHTS.find(([pattern]) => pattern.test(path))?.[1] ?? 1
  const isChineseQuery = /[一-鿿]/.test(query)
  if (path.includes('/zh/')) return isChineseQuery ? weight : weight * CHINESE_PAGE_WEIGHT
  return isChineseQuery ? weight * ENGLISH_PAGE_WEIGHT : weight
}
