/*
 * The facts that only a release's shipped reference lists. `npm run docs` generates those tables and the schema from the source, and
 * test/unit/docs.test.ts keeps them current.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Facts } from './facts.ts'
import { addSchemaFacts, type Schema } from './schema-facts.ts'

export function addReferenceFacts(facts: Facts, program: string): void {
  const read = (name: string): string => readFileSync(join(program, 'docs/reference', name), 'utf8')

  const schema = JSON.parse(read('p2p.schema.json')) as Schema
  addSchemaFacts(facts, 'p2p.yaml', schema, { kind: 'p2p.yaml key', direction: 'input', document: schema })

  for (const { heading, cells } of rowsOf(read('manifest.md'), /^Key( in \S+)?$/)) {
    const [key, values = ''] = cells
    const name = ['manifest.json', ...heading.split(' ').slice(2), key].join('.').replaceAll('`', '')
    facts.offer('manifest key', name)
    for (const [, choice] of values.matchAll(/`(.+?)`/g)) facts.offer('manifest key', `${name} = ${choice}`)
  }

  for (const { cells } of rowsOf(read('errors.md'), /^Code$/)) {
    const [code = '', wire] = cells
    facts.offer('error code', `${code} as ${wire}`)
  }

  for (const { cells } of rowsOf(read('configuration.md'), /^Variable$/))
    facts.offer('environment variable', `$${cells[0]?.replaceAll('`', '')}`)
}

/** Returns the rows of the Markdown tables whose first heading matches. */
function rowsOf(page: string, firstHeading: RegExp): { heading: string; cells: string[] }[] {
  const cellsOf = (line: string): string[] => line.slice(2, -2).split(' | ')

  return [...page.matchAll(/(?:^\|.*\n)+/gm)].flatMap(([table]) => {
    const [[heading = ''] = [], , ...rows] = table.trim().split('\n').map(cellsOf)
    return firstHeading.test(heading) ? rows.map((cells) => ({ heading, cells })) : []
  })
}
