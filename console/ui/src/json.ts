// This file transforms JSON token by token. JSON.parse would round numbers with more than 15 digits,
// reorder integer keys and drop duplicate ones.

const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"?|[{}[\],:]|[^\s{}[\],:"]+/gs

// maxDepth limits indentation, whose total length is quadratic in the depth.
const maxDepth = 32

export function isJson(text: string) {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

export const startsLikeJson = (text: string) => /^\s*[{[]/.test(text)

// compactJson removes the whitespace between tokens. It returns invalid JSON unchanged.
export const compactJson = (text: string) =>
  isJson(text) ? text.match(tokenPattern)!.join('') : text

// indentJson puts each member and item on its own line. It returns invalid JSON unchanged.
export function indentJson(text: string) {
  if (!isJson(text)) return text
  let depth = 0
  const newline = () => `\n${'  '.repeat(Math.min(depth, maxDepth))}`
  const opens = (token?: string) => token === '{' || token === '['
  const closes = (token?: string) => token === '}' || token === ']'
  const indent = (token: string, i: number, tokens: string[]) => {
    if (opens(token) && !closes(tokens[i + 1])) {
      depth++
      return token + newline()
    }
    if (closes(token) && !opens(tokens[i - 1])) {
      depth--
      return newline() + token
    }
    return token === ',' ? token + newline() : token === ':' ? ': ' : token
  }
  return text.match(tokenPattern)!.map(indent).join('')
}

// escapes matches an escaped backslash, which hides no character, or a run of escapes that may.
const escapes = /\\\\|(?:\\u[0-9a-fA-F]{4}|\\\/)+/g

// readableJson replaces the escapes of visible characters, such as Python's \u00f6, with those
// characters. The result is the same JSON. It may be truncated, and other text is returned unchanged.
export function readableJson(text: string) {
  if (!startsLikeJson(text) && !text.startsWith('"')) return text
  const isHidden = /[\p{C}\p{Zl}\p{Zp}"\\]/u
  const unescapeRun = (run: string) =>
    [...(JSON.parse(`"${run}"`) as string)]
      .map(character => (isHidden.test(character) ? unicodeEscapes(character).join('') : character))
      .join('')
  return text.replace(escapes, run => (run === '\\\\' ? run : unescapeRun(run)))
}

// unicodeEscapes returns the JSON escape of each UTF-16 unit of text.
export const unicodeEscapes = (text: string) =>
  text.split('').map(unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)

// unquote returns the content of a JSON string, and any other text unchanged.
export const unquote = (text: string): string =>
  text.startsWith('"') && isJson(text) ? JSON.parse(text) : text
