import { resolve } from 'node:path'
import { usesSdk } from '../../builds/detect/detect-service.ts'
import type { LocalProject } from '../../project-file/project/local-project.ts'
import { sourcesOf } from '../../project-file/project/sibling-calls.ts'
import type { DescribedSource } from './source-services.ts'
import { typeOfSchema } from './type-of-schema.ts'

/** The first argument is captured only if it is one string literal. */
const EVENT_CALL = /\bevents\s*\??\.\s*(publish|subscribe)\s*(?:<[^()]*>)?\(\s*(?:(['"`])([\w.*-]+)\2\s*[,)])?/g
const INDENT = '        '

/**
 * Writes the members of `ProjectTypes` for a project's events. A topic counts if one place publishes it and another listens to it by name, so a
 * misspelling on either side is not a topic. Its data must suit the parameters of every method with `on`.
 */
export function eventTypes(project: LocalProject, services: readonly DescribedSource[]): string {
  const methods = services.flatMap(({ method_details }) => method_details)
  const listeners = methods.flatMap(({ on = [], params }) => [on].flat().map((pattern) => ({ pattern, params })))

  const { publish, subscribe } = topicsInSource(project)
  const heard = new Set([...listeners.map(({ pattern }) => pattern), ...subscribe])
  // A computed topic may be any of those on the other side.
  const topics = [...new Set([...publish, ...heard])].filter(
    (topic) =>
      topic !== undefined &&
      !topic.endsWith('*') &&
      [publish, heard].every((side) => side.has(topic) || side.has(undefined)),
  ) as string[]

  const schemas = listeners.flatMap(({ pattern, params }) => (params ? { pattern, params } : []))
  const members = [...Map.groupBy(schemas, ({ pattern }) => pattern)].map(([pattern, group]) => {
    const typeOf = (isOpen: boolean): string => {
      const types = new Set(group.map(({ params }) => typeOfSchema(params, { isInput: true, isOpen, indent: INDENT })))
      return [...types].map((type) => (types.size > 1 ? `(${type})` : type)).join(' & ')
    }
    return `      ${JSON.stringify(pattern)}: {\n${INDENT}sent: ${typeOf(true)}\n${INDENT}read: ${typeOf(false)}\n      }\n`
  })

  const union = topics
    .sort()
    .map((topic) => JSON.stringify(topic))
    .join(' | ')
  return `    topics: ${union || 'never'}\n    listeners: {\n${members.sort().join('')}    }\n`
}

/** Jobs count too. `undefined` stands for a topic that is not written out. */
function topicsInSource({ folder, services }: LocalProject): Record<'publish' | 'subscribe', Set<string | undefined>> {
  const folders = new Set(services.flatMap(({ keys: { path } }) => (path === undefined ? [] : resolve(folder, path))))
  const found = { publish: new Set<string | undefined>(), subscribe: new Set<string | undefined>() }

  for (const source of [...folders].filter(usesSdk).flatMap(sourcesOf))
    for (const [, verb, , topic] of source.matchAll(EVENT_CALL)) found[verb as keyof typeof found].add(topic)
  return found
}
