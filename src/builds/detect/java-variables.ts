/* Finds the variables in the settings of Spring Boot and Quarkus, where a variable can override any property. */
import type { CodeFile } from './app-code.ts'

const SETTINGS_FILE = /(^|\/)application(-prod\w*)?\.(properties|ya?ml)$/
const PLACEHOLDER = /\$\{([A-Z][A-Z\d_]+)(?::([^}\n]{0,300}))?\}/g
/** The fixed properties that should differ in production: the app's signing key and its address. */
const REPLACED =
  /(JWT|TOKEN)_?(SIGNING_?KEY|SECRET(_?KEY)?)$|JWT_(BASE64_SECRET|KEY)$|^APP_((BASE_?)?URL|SECRET(_KEY)?)$/

export interface JavaVariable {
  name: string
  file: string
  /** Undefined if the app does not start without the variable. */
  fallback: string | undefined
  /** The variable that overrides the whole property, and so makes this one unnecessary. */
  override?: string
}

type Property = [key: string, value: string]

/** Leaves out the profiles that production does not use. */
export function javaVariables(code: readonly CodeFile[]): JavaVariable[] {
  // The file of a profile has the longer name, and overrides the general one.
  const files = code.filter(([path]) => SETTINGS_FILE.test(path)).sort(([a], [b]) => a.length - b.length)
  const properties = new Map<string, { file: string; value: string }>()
  for (const [file, source] of files)
    for (const [key, value] of productionProperties(file, source)) properties.set(variableOf(key), { file, value })

  const found: JavaVariable[] = []
  for (const [override, { file, value }] of properties) {
    if (REPLACED.test(override) && !value.includes('${')) found.push({ name: override, file, fallback: value })
    for (const [, name = '', fallback] of value.matchAll(PLACEHOLDER)) found.push({ name, file, fallback, override })
  }

  for (const [file, source] of code.filter(([path]) => /\.(java|kt)$/.test(path)))
    for (const [, key = '', fallback] of source.matchAll(/@Value\("\\?\$\{([\w.-]+)(?::([^}\n]{0,300}))?\}/g)) {
      const name = variableOf(key)
      // Another source of properties may define a key in lower case.
      if (!properties.has(name) && (name === key || REPLACED.test(name))) found.push({ name, file, fallback })
    }
  return found
}

function variableOf(key: string): string {
  return key.toUpperCase().replaceAll(/\W/g, '_')
}

function productionProperties(file: string, source: string): Property[] {
  const documents = file.endsWith('.properties')
    ? [lineProperties(source)]
    : source.split(/^---.*/m).map(yamlProperties)
  const isOtherProfile = ([key, value]: Property): boolean =>
    /\.on-profile$|^spring\.profiles$/.test(key) && !/(?<!!)prod/.test(value)
  const all = documents.filter((properties) => !properties.some(isOtherProfile)).flat()

  const general = all.filter(([key]) => !key.startsWith('%'))
  const ofProduction = all.filter(([key]) => key.startsWith('%prod.'))
  return [...general, ...ofProduction.map(([key, value]): Property => [key.slice('%prod.'.length), value])]
}

function lineProperties(source: string): Property[] {
  return Array.from(source.matchAll(/^[ \t]*([\w.%[\]-]+) *[=:] *(.*)/gm), ([, key = '', value = '']) => [key, value])
}

/** Goes by the indentation, because Maven's `@name@` makes many of these files invalid YAML until they are built. */
function yamlProperties(source: string): Property[] {
  const properties: Property[] = []
  let parents: { indent: number; key: string }[] = []

  for (const [, spaces = '', key = '', rest = ''] of source.matchAll(/^( *)["']?([\w.%-]+)["']? *:(.*)/gm)) {
    parents = [...parents.filter(({ indent }) => indent < spaces.length), { indent: spaces.length, key }]
    const value = rest.replace(/ #.*/, '').trim()
    if (value !== '') properties.push([parents.map((each) => each.key).join('.'), value.replaceAll(/^["']|["']$/g, '')])
  }
  return properties
}
