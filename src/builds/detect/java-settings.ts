/* Reads the application.properties and application.yml of Spring Boot, Quarkus and Micronaut. */
import { parseAllDocuments } from 'yaml'
import { tryOr } from '../../base/try-or.ts'
import { javaModules } from './dependencies.ts'
import { names, text } from './project.ts'

type Property = [key: string, value: string]

interface Section {
  /** The profiles that it is for, such as `prod` or `!dev`. It always applies if there are none. */
  profiles: string[]
  values: Map<string, string>
  /** With their keys as they are written. */
  properties: Property[]
  file: string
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
    const sections = this.#sectionsFor(active)

    // Quarkus writes the profile before the key.
    const keys = [...active.map((name) => `%${name}.${key}`), key].map(canonical)
    const [value] = sections.flatMap(({ values }) => keys.flatMap((each) => values.get(each) ?? []))
    return value?.replaceAll(/\$\{[\w.-]+:`?([^}`]*)`?\}/g, '$1')
  }

  /** Lists the properties that apply under these profiles, with their placeholders. */
  list(active: readonly string[]): { key: string; value: string; file: string }[] {
    const prefixes = [...active.map((name) => `%${name}.`), '']
    const all = this.#sectionsFor(active).flatMap(({ properties, file }) =>
      prefixes.flatMap((prefix) => {
        const matching = properties.filter(([key]) => key.startsWith(prefix))
        return matching.map(([key, value]) => ({ key: key.slice(prefix.length), value, file }))
      }),
    )

    const applying = all.filter(({ key }) => !key.startsWith('%'))
    return [...Map.groupBy(applying, ({ key }) => canonical(key)).values()].flatMap((same) => same.slice(0, 1))
  }

  /** The first section wins. */
  #sectionsFor(active: readonly string[]): Section[] {
    const isNegated = (name: string): boolean => name.startsWith('!') && !active.includes(name.slice(1))
    return [
      ...active.toReversed().flatMap((name) => this.#sections.filter(({ profiles }) => profiles.includes(name))),
      ...this.#sections.filter(({ profiles }) => profiles.length === 0 || profiles.some(isNegated)),
    ]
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
    return { profiles: written?.match(/!?[\w-]+/g) ?? [], values, properties, file: name }
  })
}

function propertiesIn(source: string): Property[] {
  const lines = source.matchAll(/^[ \t]*([\w.%-]+)[ \t]*[=:](.*)/gm)
  return Array.from(lines, ([, key = '', value = '']) => [key, value.trim().replaceAll(/\\(?=[:=])/g, '')])
}

function yamlDocuments(source: string): Property[][] {
  // Errors are tolerated, because Maven fills in values such as @project.version@, which are not valid YAML.
  const documents = parseAllDocuments(source, { logLevel: 'silent', uniqueKeys: false })
  return Array.from(documents, (document) => tryOr(() => flatten(document.toJS(), []), []))
}

function flatten(value: unknown, keys: readonly string[]): Property[] {
  if (value === null || keys.length > DEPTH_MAX) return []
  if (typeof value !== 'object' || Array.isArray(value)) return [[keys.join('.'), [value].flat().map(String).join()]]
  return Object.entries(value).flatMap(([key, inner]) => flatten(inner, [...keys, key]))
}
