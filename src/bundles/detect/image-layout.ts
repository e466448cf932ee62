import { posix } from 'node:path'
import { expand, instructionsOf, wordsOf } from '../dockerfile/syntax.ts'
import { shellScripts, text } from './project.ts'

/** What a Dockerfile itself says about its last stage. Its base image may add more. */
export interface ImageLayout {
  directory: string | undefined
  ports: number[]
  /** The variables that it sets. */
  variables: Map<string, string>
  /** Its CMD and ENTRYPOINT, and the folder's shell scripts that they name. */
  startup: string
}

export function imageLayout(folder: string, dockerfile: string): ImageLayout {
  const empty: ImageLayout = { directory: undefined, ports: [], variables: new Map(), startup: '' }
  const stages = new Map<string | undefined, ImageLayout>()
  const args = new Map<string, string>()
  let stage = structuredClone(empty)
  for (const { keyword, text: line } of instructionsOf(text(folder, dockerfile))) {
    const known = new Map([...args, ...stage.variables])
    const words = wordsOf(line).map((word) => expand(word, known))
    const [first = ''] = words
    if (keyword === 'FROM') {
      stage = structuredClone(stages.get(first) ?? empty)
      stages.set(words[2], stage)
    } else if (keyword === 'ENV' || keyword === 'ARG') {
      for (const [name = '', value] of first.includes('=') ? words.map((word) => word.split('=')) : [words])
        if (value !== undefined) (keyword === 'ENV' ? stage.variables : args).set(name, value)
    } else if (keyword === 'WORKDIR')
      stage.directory = first === '' ? undefined : posix.resolve(stage.directory ?? '/', first)
    else if (keyword === 'EXPOSE')
      stage.ports.push(...words.map((word) => Number(word.replace('/tcp', ''))).filter(Boolean))
    else if (keyword === 'CMD' || keyword === 'ENTRYPOINT') stage.startup += ` ${line}`
  }
  const paths = (stage.startup.match(/[\w./-]+/g) ?? []).map((word) =>
    word.replace(`${stage.directory}/`, '').replace(/^\//, ''),
  )
  return { ...stage, startup: [stage.startup, ...shellScripts(folder, paths)].join('\n') }
}
