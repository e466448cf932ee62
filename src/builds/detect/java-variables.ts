/* Finds the variables in the settings of Spring Boot and Quarkus, where a variable can override any property. */
import type { CodeFile } from './app-code.ts'
import { JavaSettings } from './java-settings.ts'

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

/** @param profiles the value of SPRING_PROFILES_ACTIVE, if the proposal sets it */
export function javaVariables(folder: string, code: readonly CodeFile[], profiles?: string): JavaVariable[] {
  const settings = new JavaSettings(folder)
  const active = (profiles ?? settings.get('spring.profiles.active') ?? 'prod').split(/, */)
  const properties = new Map(settings.list(active).map((property) => [variableOf(property.key), property]))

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
