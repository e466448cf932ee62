/* The dashboard packs folders using these rules too, so this file must not depend on Node.js. */

/** Matches the start of a service's metadata: `defineService({ … })`, or `this.info = { … }` in a class. */
const ABOUT = /\bdefineService\s*(?:<[^()]*>)?\(\s*\{|\bthis\.info\s*=\s*\{/g
const ASSIGNED = /\bthis\.info\.version\s*=\s*(['"])([^'"\n]+)\1/
const CLASS_NAME = /\bstatic\s[\w ]*\bSERVICE_NAME\b[^=\n]*=\s*(['"])([^'"\n]+)\1/
/** Matches a string, a comment, a bracket, or the field `name` or `version`. */
const TOKEN =
  /\/\/.*|\/\*[\s\S]*?\*\/|(?<![\w$.])(['"]?)(?<field>name|version)\1\s*:\s*(['"`])(?<value>[^'"`\n$]+)\3|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|`(?:\\[\s\S]|[^`\\])*`|[{}()[\]]/g

/**
 * Returns the version declared in a service's main file. No code is run, so the version must be a string literal.
 * @returns undefined if the version is missing or computed
 */
export function versionInSource(source: string): string | undefined {
  return fieldInSource(source, 'version') ?? ASSIGNED.exec(source)?.[2]
}

/** Like {@link versionInSource}, for the service's name. */
export function nameInSource(source: string): string | undefined {
  return CLASS_NAME.exec(source)?.[2] ?? (source.includes('defineService') ? fieldInSource(source, 'name') : undefined)
}

function fieldInSource(source: string, field: 'name' | 'version'): string | undefined {
  for (const { index, 0: start } of source.matchAll(ABOUT)) {
    let depth = 1
    TOKEN.lastIndex = index + start.length
    for (let token = TOKEN.exec(source); token && depth > 0; token = TOKEN.exec(source)) {
      if (token.groups?.['field'] === field && depth === 1) return token.groups['value']
      if (/^[{([]$/.test(token[0])) depth++
      else if (/^[})\]]$/.test(token[0])) depth--
    }
  }
  return undefined
}

/** Reads `self.info.version = "1.2.0"`. The default is that of Python's `BaseService`. */
export function versionInPython(source: string): string {
  return /^[ \t]*self\.info\.version\s*=\s*(['"])([^'"\n]+)\1/m.exec(source)?.[2] ?? '1.0.0'
}
