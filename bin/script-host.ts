import { systemClock, systemRandom } from '../src/platform/index.ts'
import { runScript } from '../src/service/child/script-runner.ts'

await runScript({ clock: systemClock, random: systemRandom })
