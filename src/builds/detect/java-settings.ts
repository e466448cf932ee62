/* Reads the application.properties and application.yml of Spring Boot, Quarkus and Micronaut. */
import { parseAllDocuments } from 'yaml'
import { javaModules } from './dependencies.ts'
import { names, text } from './project.ts'

type Property = [key: string, value: string]

interface Section {
  /** The profiles that it is for, such as `prod` or `!dev`. It always applies if there are none. */
  profiles: string[]
  values: Map<string, string>
}

const SETTINGS_FILE = /^application(?:-([\w-]+))?\.(properties|ya?ml)$/
const FILE_CHARACTERS_MAX = 128 * 1_024
const DEPTH_MAX = 12

export class JavaSettings {
  /** The folders of the app's resources, relative to its own. */
  readonly resources: string[]
  readonly #sections: Section[]

  constructor(folder: string) {
    this.resources = javaModules(folder).map((module) => `${module}/src/main/resources`)
    this.#sections = this.resources
      .flatMap((path) => [`${path}/config`, path])
      .flatMap((path) => names(folder, path).flatMap((name) => sectionsOf(folder, path, name)))
  }

  get profiles(): string[] {
    return [...new Set(this.#sections.flatMap(({ profiles }) => profiles))].filter((name) => !name.startsWith('!'))
  }

  /** Returns a property's value under these profiles, of which the last wins. A placeholder yields its default. */
  get(key: string, active: readonly string[] = []): string | undefined {
    const isNegated = (name: string): boolean => name.startsWith('!') && !active.includes(name.slice(1))
    const sections = [
      ...active.toReversed().flatMap((name) => this.#sections.filter(({ profiles }) => profiles.includes(name))),
      ...this.#sections.filter(({ profiles }) => profiles.length === 0 || profiles.some(isNegated)),
    ]

    // Quarkus writes the profile before the key.
    const keys = [...active.map((name) => `%${name}.${key}`), key].map(canonical)
    const [value] = sections.flatMap(({ values }) => keys.flatMap((each) => values.get(each) ?? []))
    return value?.replaceAll(/\$\{[\w.-]+:`?([^}`]*)`?\}/g, '$1')
  }
}

/** The frameworks accept ddl-auto, ddl_auto and ddlAuto alike. */
function canonical(key: string): string {
  return key.toLowerCase().replaceAll(/[-_]/g, '')
}

function sectionsOf(folder: string, path: string, name: string): Section[] {
  const [, ofFile, format] = SETTINGS_FILE.exec(name) ?? []
  if (format === undefined) return []

  const source = text(folder, `${path}/${name}`).slice(0, FILE_CHARACTERS_MAX)
  const documents = format === 'properties' ? source.split(/^[#!]---$/m).map(propertiesIn) : yamlDocuments(source)

  // A later document overrides an earlier one. An empty file still declares its profile.
  return [...documents.toReversed(), []].map((properties) => {
    const values = new Map(properties.map(([key, value]) => [canonical(key), value]))
    const written = ofFile ?? values.get('spring.config.activate.onprofile') ?? values.get('spring.profiles')
    return { profiles: written?.match(/!?[\w-]+/g) ?? [], values }
  })
}

function propertiesIn(source: string): Property[] {
  const lines = source.matchAll(/^[ \t]*([\w.%-]+)[ \t]*[=:](.*)/gm)
  return Array.from(lines, ([, key = '', value = '']) => [key, value.trim().replaceAll(/\\(?=[:=])/g, '')])
}

function yamlDocuments(source: string): Property[][] {
  // Errors are tolerated, because Maven fills in values such as @project.version@, which are not valid YAML.
  const documents = parseAllDocuments(source, { logLevel: 'silent', uniqueKeys: false })
  return Array.from(documents, (document) => {
    try {
      return flatten(document.toJS(), [])
    } catch {
      return []
    }
  })
}

function flatten(value: unknown, keys: readonly string[]): Property[] {
  if (value === null || keys.length > DEPTH_MAX) return []
  if (typeof value !== 'object' || Array.isArray(value)) return [[keys.join('.'), [value].flat().map(String).join()]]
  return Object.entries(value).flatMap(([key, inner]) => flatten(inner, [...keys, key]))
}
