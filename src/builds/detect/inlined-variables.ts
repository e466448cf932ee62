import type { CodeFile } from './app-code.ts'
import { matches } from './project.ts'

const OF_ASTRO = /import\.meta\.env(?:\.|\[["'])(\w+)/g
const UNPACKED_IN_ASTRO = /\{([\w\s,]{1,400})\} *= *import\.meta\.env\b/g
const OF_SVELTEKIT = /\{([\w\s,]{1,400})\} *from ["']\$env\/static\/private/g
/** Nuxt runs its configuration only in the build. Variables with its own prefix override the result at start. */
const OF_NUXT = /process\.env\.(?!NUXT_)(\w+)/g

/** Lists the variables that a framework's build writes into the server, so that setting them at its start is too late. */
export function inlinedVariables(code: readonly CodeFile[], dependencies: readonly string[]): string[] {
  const isAstro = dependencies.some((name) => name === 'astro' || name === '@astrojs/node')

  const lists = code.flatMap(([path, source]) => {
    const patterns = [OF_SVELTEKIT]
    if (isAstro) patterns.push(OF_ASTRO, UNPACKED_IN_ASTRO)
    if (/(^|\/)nuxt\.config\./.test(path)) patterns.push(OF_NUXT)
    return patterns.flatMap((pattern) => matches(source, pattern))
  })

  const names = lists.flatMap((list) => list.split(/[\s,]+/))
  return [...new Set(names)].filter((name) => /^[A-Z][A-Z\d_]{0,127}$/.test(name))
}
