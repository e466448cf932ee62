/* Tries whether the processes of a container can signal each other. PostgreSQL needs that, and so does gosu to switch its user. */
import type { SignalProbe } from '../../base/services/container-probe.ts'
import { profilesIn } from '../processes/apparmor.ts'

/** The first version whose AppArmor profile allows signals between processes with a stacked label. */
const DOCKER_ALLOWS_STACKED = '29.10.1'

/** What the container needs in order to switch its user. */
export const SIGNAL_CAPABILITIES = ['SETUID', 'SETGID']

/** What {@link SIGNAL_FUNCTION} resolves with. */
export interface SignalOutcome {
  /** The step that ran last. */
  step: 'start' | 'signal' | 'switch' | 'signal-after-switch'
  /** The code with which that step failed. */
  error?: string
  /** The container's AppArmor label. Empty without AppArmor. */
  label: string
}

/**
 * The source of a function that signals a child process, switches both processes to another user, and signals the child again. The child
 * confirms each step. Ticks are counted, because a container may wait long for the CPU.
 */
export const SIGNAL_FUNCTION = `async () => {
  const switchUser = () => { process.setgid(65534); process.setuid(65534) }
  const answer = (switchUser) => {
    process.on('SIGUSR2', () => process.send('signalled'))
    process.on('message', () => { switchUser(); process.send('switched') })
    process.send('ready')
  }
  const outcome = { step: 'start', label: '' }
  try { outcome.label = fs.readFileSync('/proc/self/attr/apparmor/current', 'utf8').trim() } catch {}
  try {
    const source = '(' + answer + ')(' + switchUser + ')'
    const child = child_process.spawn(process.execPath, ['-e', source], { stdio: ['ignore', 'ignore', 'ignore', 'ipc'] })
    const confirmation = () => new Promise((resolve, reject) => {
      let ticks = 0
      setInterval(() => ++ticks < 100 || reject({ code: 'ETIMEDOUT' }), 100)
      child.once('message', resolve).once('error', reject).once('exit', () => reject({ code: 'ECHILD' }))
    })
    await confirmation()
    outcome.step = 'signal'
    process.kill(child.pid, 'SIGUSR2')
    await confirmation()
    outcome.step = 'switch'
    switchUser()
    child.send('switch')
    await confirmation()
    outcome.step = 'signal-after-switch'
    process.kill(child.pid, 'SIGUSR2')
    await confirmation()
  } catch (error) {
    outcome.error = String(error.code)
  }
  return outcome
}`

/** Names the cause of a failure, and its fix. Only a refusal by the kernel counts as denied. */
export function judgeSignals({ step, error, label }: SignalOutcome, isPodman: boolean): SignalProbe {
  if (error === undefined) return { state: 'delivered' }
  if (step === 'start') return { state: 'unknown', reason: `the test container cannot start a process (${error})` }
  if (step === 'switch') return { state: 'unknown', reason: `the test container cannot switch its user (${error})` }
  if (error === 'ETIMEDOUT' || error === 'ECHILD')
    return { state: 'unknown', reason: `the test container did not confirm the signal (${error})` }

  const when = step === 'signal' ? '' : ' after a switch of user'
  const effect = `the processes of a container cannot signal each other${when} (${error}), so PostgreSQL and images that use gosu hang or fail`
  const profiles = profilesIn(label)

  // AppArmor denies with EACCES, and a seccomp filter usually with EPERM.
  if (error === 'EACCES' && profiles.length > 1 && profiles.includes('unconfined')) {
    const update = isPodman ? 'update Podman' : `install Docker ${DOCKER_ALLOWS_STACKED} or later`
    const setting = 'kernel.apparmor_restrict_unprivileged_unconfined=0'
    return {
      state: 'denied',
      reason: `${effect}. The engine's AppArmor profile does not expect the stacked label ${profiles.join('//&')}`,
      remedy: `${update}, and reboot. Or put ${setting} in /etc/sysctl.d/60-p2p-core.conf and reboot, which relaxes AppArmor to the default of Ubuntu 24.04`,
    }
  }

  const policy = label === '' ? 'seccomp profile or SELinux policy' : `seccomp profile or AppArmor profile (${label})`
  return {
    state: 'denied',
    reason: `${effect}. The engine's ${policy} is the likely cause`,
    remedy: 'allow signals in that profile, and restart the engine. "journalctl -k" may show the denial',
  }
}
