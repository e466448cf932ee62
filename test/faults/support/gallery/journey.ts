import { DEFAULT_DOMAIN, GATEWAY_PORT, hideLanguages, startPlatform } from './platform.ts'
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Form, type JourneyName, JOURNEYS, standInsOf } from '../../../../scripts/gallery.ts'
import { downloadedPackages, fetchedApp } from '../../../../scripts/parts.ts'
import { type Cleanup, eventually } from '../../../e2e/support/node-process.ts'
import { INSTALLS_PACKAGES } from '../../../support/build-log.ts'
import { Browser } from './browser.ts'
import { JOURNEY_STEPS, NEW_TITLE, PROJECT, SERVICE } from './journey-apps.ts'

/** Deploys what the cluster proposes for a repository, uses the app, and finds its data after a push and after a restart. */
export async function takeJourney(cleanup: Cleanup, name: JourneyName, form: Form): Promise<string> {
  const journey = JOURNEY_STEPS[name]
  const options = { form, packages: downloadedPackages(name), standIns: standInsOf(JOURNEYS[name]) }
  const { cwd, cluster, run, forge, downloads, caFile, create, push } = await startPlatform(cleanup, options)
  const newBrowser = (): Browser =>
    new Browser(`${PROJECT}.${DEFAULT_DOMAIN}`, { port: GATEWAY_PORT, caFile, cookieFile: join(cwd, randomUUID()) })
  const untilServed = (): Promise<string> =>
    eventually(
      () =>
        newBrowser()
          .open('/')
          .then(() => 'served', String),
      (result) => result === 'served',
    )

  const folder = join(cwd, PROJECT)
  await create(PROJECT)
  cpSync(join(fetchedApp(name), 'app'), folder, { recursive: true })
  await journey.prepare?.(folder)
  await push(PROJECT, 'Begin', {})
  if (form === 'container') hideLanguages()

  try {
    await run('repos', 'add', `${forge.url}/team/${PROJECT}.git`, '--token')
    await assert.rejects(run('repos', 'log', PROJECT, '--follow'), /approv/)
    const first = await run('repos', 'approve', PROJECT, '--yes')
    assert.equal(first.includes(`${SERVICE} is a container`), form === 'container', first)
    await untilServed()
    const readBack = await journey.use({ cwd, run, newBrowser })

    const downloadCount = downloads.length
    const [file, title] = journey.title
    await push(PROJECT, 'Change the title', {
      [file]: readFileSync(join(folder, file), 'utf8').replace(title, NEW_TITLE),
    })
    const second = await run('repos', 'log', PROJECT, '--follow')
    await untilServed()
    await readBack()
    assert.deepEqual(downloads.slice(downloadCount), [], 'a one-line change downloads nothing')
    assert.doesNotMatch(second, INSTALLS_PACKAGES)

    await run('restart', SERVICE)
    await untilServed()
    await readBack()
    return [first, second].map((output) => /Built .*/.exec(output)?.[0]).join('; ')
  } catch (error) {
    for (const command of [['repos', 'file'], ['repos', 'log'], ['logs']])
      console.log(await run(...command, PROJECT).catch(String))
    throw error
  } finally {
    await cluster.coordinator.stop()
  }
}
