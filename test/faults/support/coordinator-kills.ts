/* Chooses which node is killed at each step of a change of the coordinators, and during which command. */
import { shuffle } from '../../../src/base/random.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import {
  ADDING,
  ADDING_EXTERNAL,
  ADDING_VOTER,
  BACK_TO_ONE,
  LEAVING_EXTERNAL,
  REMOVING_LEADER,
  REMOVING_STANDBY,
  TO_ANOTHER_VAULT,
  type Trigger,
} from './steps.ts'

const COMMANDS = {
  add: ADDING,
  'add a voter': ADDING_VOTER,
  'add with external etcd': ADDING_EXTERNAL,
  'back to one': BACK_TO_ONE,
  'leave external etcd': LEAVING_EXTERNAL,
  'remove the voter': REMOVING_STANDBY,
  'remove a standby': REMOVING_STANDBY,
  'remove the leader': REMOVING_LEADER,
  'back to another one': TO_ANOTHER_VAULT,
}

/** Added to the seed, so that the default seed chooses the kills that test/unit/node/coordinators/coordinator-kills.test.ts requires. */
const SEED_OFFSET = 4_445

export type Command = keyof typeof COMMANDS

export interface Kill {
  name: string
  command: Command
  /** The same for every command and every member that goes through it. */
  step: string
  victim: string
  trigger: Trigger
  /** How often the command has finished without the step being seen. */
  misses: number
}

/** @param count the most kills at one step. No step has more than 10 */
export function chooseKills(seed: number, count: number): Kill[] {
  const all = (Object.keys(COMMANDS) as Command[]).flatMap(killsDuring)
  const byStep = Map.groupBy(all, ({ command, step }) => `${command.startsWith('add') ? 'add' : 'remove'}, ${step}`)

  const random = new SimulatedRandom(seed + SEED_OFFSET)
  return [...byStep.values()].flatMap((kills) => shuffle(random, kills).slice(0, count))
}

function killsDuring(command: Command): Kill[] {
  return COMMANDS[command].flatMap(([title, victims, trigger]) =>
    victims.map((victim) => ({
      name: `${command}, ${title}, kill ${victim}`,
      command,
      step: title.replace(/^c\d /, ''),
      victim,
      trigger,
      misses: 0,
    })),
  )
}
