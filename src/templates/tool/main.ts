/* Runs in the sandbox, because a catalogue is a stranger's repository. It reads a ToolInput, and prints the result or one line of error. */
import { json } from 'node:stream/consumers'
import { messageOf } from '../../base/errors.ts'
import { useCrashExitCode } from '../../platform/os/index.ts'
import type { ToolInput } from '../contract/templates.ts'
import { fetchCatalogue, listCatalogue, readTemplateFile } from './catalogue.ts'
import { convertTemplate } from './convert.ts'

useCrashExitCode()

const input = (await json(process.stdin)) as ToolInput
const { url, request, existing } = input
let failure = (cause: string): string =>
  `Cannot read the catalogue ${url}: ${cause}. Check that it is a public git repository of templates, at most 256 MB, that it has the commit, and that the coordinators can reach it`
try {
  const commit = fetchCatalogue(input)
  if (request) {
    failure = (cause) =>
      `Cannot convert ${request.template}: ${cause}. Choose another template, or correct it in a fork of the catalogue`
    const [toml = '', compose = ''] = ['template.toml', 'docker-compose.yml'].map((file) =>
      readTemplateFile(commit, request.template, file),
    )
    process.stdout.write(
      JSON.stringify(convertTemplate({ toml, compose, origin: `${url} at ${commit.slice(0, 12)}` }, request, existing)),
    )
  } else process.stdout.write(JSON.stringify({ url, commit, templates: listCatalogue(commit) }))
} catch (error) {
  process.stdout.write(
    failure(
      messageOf(error)
        .slice(0, 500)
        .replace(/\p{Cc}/gu, ' '),
    ),
  )
  process.exitCode = 2
}
