/* Reads and prints the project files that the cluster stores. */
import { readFile, stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import type { ApiResult } from '../../../api/types.ts'
import { messageOf, usageError } from '../../../base/errors.ts'
import { toCamelCase } from '../../../base/json/field-names.ts'
import { explainSystemError } from '../../../base/system/system-errors.ts'
import { decodeText } from '../../../base/text/text-encoding.ts'
import type { CliContext } from '../../../client/context.ts'
import { looksLikeSecret } from '../../../base/text/variables.ts'
import { askSecret } from '../../../client/prompt.ts'
import type { Session } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'
import { questionStep } from '../../../pushes/contract/setup.ts'
import { STORED_BYTES_MAX } from '../../../pushes/contract/stored-file.ts'

type Stored = ApiResult<'GET /api/repos/{name}/file'>
type Files = NonNullable<Stored['draft']>['files']

/** Prints the draft if there is one. @param path by default, the project file */
export function printFile(cli: CliContext, { version, draft, approved }: Stored, path: string | undefined): void {
  const { files = [] } = draft ?? approved ?? {}
  const names = plain(files.map((each) => each.path).join(', ')) || 'none yet'
  const file = files.find((each) => each.path === (path ?? each.path))
  if (!file) throw usageError(`${path ?? 'The file'} is not stored. Stored files: ${names}`)
  cli.stderr.write(`Version ${version}${draft ? ', a draft that is not deployed' : ''}. Stored files: ${names}\n`)
  cli.output.write(cli.output.isTTY ? forTerminal(file.text, '') : file.text)
}

/** Shows the files that an approval would add or change. */
export function draftText(project: string, { draft, approved }: Stored): string {
  const { files = [], warnings = [], review } = draft ?? {}
  const questions = (review?.questions ?? []).map((question) => questionStep(project, toCamelCase(question)))
  const changed = files.filter(({ path, text }) => approved?.files.find((old) => old.path === path)?.text !== text)
  return [
    ...changed.map(({ path, text }) => `\n${plain(path)}:\n${forTerminal(text, '  ')}`),
    '\n',
    ...[...warnings, ...questions].map((text) => `warning: ${plain(text)}\n`),
    `To edit the file first, save it with "p2p repos file ${plain(project)} > FILE", and store it with --set FILE\n`,
  ].join('')
}

/** Prompts for the secrets and variables that a draft lacks, and sets them. */
export async function askForValues(
  cli: CliContext,
  session: Session,
  project: string,
  { secrets = [], draft }: { secrets: readonly string[] | undefined; draft: Stored['draft'] },
): Promise<void> {
  const { variables = [], review } = draft ?? {}
  for (const name of [...secrets, ...variables]) {
    const value = await askSecret(cli, `Value of ${plain(name)} (Enter skips it)`)
    if (value === '') continue

    const isSecret = review?.questions.find(({ variable }) => variable === name)?.is_secret
    const body = { variables: [{ name, value, is_secret: isSecret || looksLikeSecret(name, value) }] }
    if (secrets.includes(name)) await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value } })
    else await session.call('POST /api/projects/{project}/variables', { params: { project }, body })
  }
}

/** @throws {CliError} P2P_CLI_USAGE */
export async function readReplacement(cli: CliContext, path: string): Promise<string> {
  const file = resolve(cli.workingDirectory, path)
  try {
    if ((await stat(file)).size > STORED_BYTES_MAX) throw new Error(`the limit is ${STORED_BYTES_MAX / 1_024} KB`)
    return decodeText(await readFile(file)).replaceAll('\r\n', '\n')
  } catch (error) {
    throw usageError(`Cannot store ${path}: ${messageOf(explainSystemError(error, path))}`)
  }
}

/** Replaces or adds one file. @param name by default, the project file */
export function withFile({ draft, approved }: Stored, name: string | undefined, text: string): Files {
  const { files = [] } = draft ?? approved ?? {}
  const path = name ?? files[0]?.path ?? 'p2p.yaml'
  const index = files.findIndex((each) => each.path === path)
  return index === -1 ? [...files, { path, text }] : files.with(index, { path, text })
}

function forTerminal(text: string, indent: string): string {
  return text
    .trimEnd()
    .split('\n')
    .map((line) => `${indent}${line.replaceAll(/[^ \t]+/g, (word) => plain(word))}\n`)
    .join('')
}
