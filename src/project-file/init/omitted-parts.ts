import { join, posix } from 'node:path'
import { partsBelow } from '../../builds/detect/app-facts.ts'
import { frameworkName } from '../../builds/detect/frameworks.ts'
import { imageLayout } from '../../builds/detect/image-layout.ts'
import { startScriptName, startsPreview, startWords } from '../../builds/detect/node-apps.ts'
import { otherDockerfiles } from '../../builds/detect/other-languages.ts'
import { procfileOf } from '../../builds/detect/procfile.ts'
import { has, text as sourceText } from '../../builds/detect/project.ts'
import { runtimesOf } from '../../builds/detect/runtime-pins.ts'
import { readPackageJson } from '../../builds/packing/installed-packages.ts'
import { findSource, isPackageOf } from '../../builds/tool/source-files.ts'
import { isContainer, type Proposal } from './proposal.ts'

/** Names every part of the repository that has no service. A build that mentions a server does not run it, so that is still a warning. */
export async function nameOmittedParts({ folder, drafts, guesses, checks, warnings }: Proposal): Promise<void> {
  const packages = (await findSource(folder, folder)).paths
    .filter((path) => path.endsWith('/package.json'))
    .map((path) => posix.dirname(path))
    .filter((path) => isPackageOf(folder, path))
  const imported = new Set(
    ['.', ...packages].flatMap((path) => {
      const { dependencies, devDependencies } = readPackageJson(join(folder, path))
      return Object.keys({ ...dependencies, ...devDependencies })
    }),
  )
  const atRoot = drafts.filter(({ keys }) => keys.path === '.')
  const dockerfiles = drafts.flatMap((each) => (atRoot.includes(each) ? each.dockerfile : each.rootDockerfile) ?? [])
  const starts = [
    ...atRoot.flatMap(({ keys }) => keys.command ?? procfileOf(folder).get('web') ?? startWords(folder)),
    ...dockerfiles.flatMap((file) => {
      const { startup, directory = '' } = imageLayout(folder, file)
      return [file, startup, directory]
    }),
  ]
  const builds = [
    ...((atRoot.length > 0 && sourceText(folder, 'package.json').match(/"(build|heroku-postbuild|postinstall)":.*/g)) ||
      []),
    ...drafts.map(({ keys }) => JSON.stringify(keys.build ?? '')),
    ...dockerfiles.map((file) => sourceText(folder, file)),
  ]
  const parts = partsBelow(folder)
  const libraries = [] as string[]
  for (const part of new Set([...parts, ...packages])) {
    if (drafts.some(({ keys }) => keys.path === part)) continue
    const path = join(folder, part)
    const mention = new RegExp(`(?<![\\w-])${RegExp.escape(part)}(?![\\w.-])`)
    const isImported = imported.has(readPackageJson(path).name ?? '')
    // A frontend often imports the types of its API, so an imported package may still be an app.
    const isServer =
      runtimesOf(path).join() !== 'node' ||
      (startScriptName(path) !== undefined && !startsPreview(path)) ||
      (frameworkName(path) !== undefined && (!isImported || parts.includes(part)))
    if (mention.test(starts.join(' '))) guesses.add(`${part} has no service of its own, because another one starts it`)
    else if (!isServer && mention.test(builds.join(' ')))
      guesses.add(`${part} has no service of its own, because another one builds it`)
    else if (isServer || (!isImported && (parts.includes(part) || has(path, 'index.html'))))
      warnings.add(
        `${part} has its own packages, and no service. If it runs separately, see what it needs with: p2p init --from ${part}`,
      )
    else libraries.push(part)
  }
  if (libraries.length > 0)
    guesses.add(`These look like libraries or tools, and have no service: ${libraries.join(', ')}`)
  if (drafts.some((draft) => draft.keys.path !== undefined && isContainer(draft))) return
  for (const file of otherDockerfiles(folder))
    checks.add(`${file} is not used. To build it instead, name it in "container.build.dockerfile"`)
}
