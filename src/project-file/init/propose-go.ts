import { join, posix } from 'node:path'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { goModuleName } from '../../builds/detect/compiled-apps.ts'
import { goCode, taskText } from '../../builds/detect/go-code.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import { matches, text } from '../../builds/detect/project.ts'
import { embeddedFrontends } from '../../builds/generators/frontends.ts'
import { pathFrom } from '../../builds/workspaces/repository.ts'
import { addToBuild, addVariables, addVolume, type Draft, type Proposal } from './proposal.ts'

/** The build tags without which a server lacks its pages, or SQLite its full-text search. */
const PRODUCTION_TAG = /^(prod|production|release|embed|(sqlite_)?(fts5|json1?))$/
/** Matches a default such as ":4000" for PORT, which shows that the app takes it for an address. */
const PORT_AS_ADDRESS = /"PORT"(?:, *| \w*[dD]efault:)":\d+"/

/** Adds what a Go app needs in order to be built and to start its server. */
export function proposeGo(proposal: Proposal, draft: Draft, app: AppFacts, image: ImageLayout | undefined): void {
  const folder = join(proposal.folder, draft.keys.path ?? '.')
  const name = goModuleName(folder)
  if (name === undefined) return

  const sources = goCode(folder).map(([, source]) => source)
  const env = buildVariables(folder, sources)
  if (Object.keys(env).length > 0) addToBuild(draft, { env })
  if (!draft.hosts) return

  for (const frontend of embeddedFrontends(folder).filter((each) => each !== folder && !image)) {
    const path = pathFrom(proposal.folder, frontend)
    proposal.guesses.add(`The build of ${draft.key} includes ${path}, whose output it embeds or serves`)
  }

  if (!image && sources.some((source) => PORT_AS_ADDRESS.test(source))) addVariables(draft, { PORT: ':{port}' })

  const startup = (draft.keys.command ?? image?.startup ?? app.startup).trim()
  const { serveCommand } = app.signs
  if (app.framework?.name === 'PocketBase') {
    if (startup === '' && !image) servePocketBase(proposal, draft, name)
    keepPocketBaseData(proposal, draft, draft.keys.command ?? startup, image)
  } else if (serveCommand && startup === '' && !image) {
    const command = `bin/${name} ${serveCommand.value}`
    proposal.warn(
      `${serveCommand.file} defines the command "${serveCommand.value}". If that starts the server, set "command" to: ${command}`,
      { fix: { label: 'Use this command', edits: [{ service: draft.key, path: ['command'], set: command }] } },
    )
  }
}

function buildVariables(folder: string, sources: readonly string[]): Record<string, string> {
  const scripts = embeddedFrontends(folder).map((each) => text(each, 'package.json'))
  const declared = matches(
    [taskText(folder), ...scripts].join('\n'),
    /\bgo build\b.*? --?tags[ =]("[^"]*"|'[^']*'|\S+)/g,
  )
  const tags = new Set(declared.flatMap((list) => list.split(/\W+/)).filter((tag) => PRODUCTION_TAG.test(tag)))

  const isExperiment = /^go 1\.2[56]\b/m.test(text(folder, 'go.mod'))
  const needsJson = isExperiment && sources.some((source) => /"encoding\/json\/(v2|jsontext)"/.test(source))
  return {
    ...(tags.size > 0 && { GOFLAGS: `-tags=${[...tags].join()}` }),
    ...(needsJson && { GOEXPERIMENT: 'jsonv2' }),
  }
}

function servePocketBase({ summary, name: project }: Proposal, { key, keys }: Draft, name: string): void {
  // PocketBase looks for pb_hooks and pb_migrations beside this folder, which by default would be in bin.
  keys.command = `bin/${name} serve --http 127.0.0.1:$PORT --dir pb_data`
  summary.add(
    `To create the first superuser of PocketBase, open the link in "p2p logs ${project}-${key}", with the site's address in place of its host`,
  )
}

function keepPocketBaseData(proposal: Proposal, draft: Draft, startup: string, image: ImageLayout | undefined): void {
  const { key, keys } = draft
  const named = /--dir[ =]([\w./-]+)/.exec(startup)?.[1]
  const program = /([\w./-]*\/[\w.-]+) +serve\b/.exec(startup)?.[1]
  const path = named ?? (program && posix.join(posix.dirname(program), 'pb_data'))
  const folder = path && (image ? posix.resolve(image.directory ?? '/', path) : posix.normalize(path))
  if (keys.volumes?.some((each) => `${folder}/`.startsWith(`${each.split(':')[1]}/`))) return

  if (folder) {
    proposal.guesses.add(
      `PocketBase keeps its SQLite database and uploads in the volume ${addVolume(draft, 'data', folder)}`,
    )
    return
  }

  proposal.warn(
    `PocketBase keeps its SQLite database and uploads in pb_data, which each restart empties. Add that folder to "volumes"`,
    {
      until: { service: key, path: ['volumes'] },
      isFatal: true,
    },
  )
}
