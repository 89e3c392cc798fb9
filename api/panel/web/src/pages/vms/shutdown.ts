import type { Choice, Chosen } from '../../act/act.svelte'
import t from '../../texts/en/vms'

const minuteNS = 60e9
const periods = [1, 5, 10, 30, 60].map((n) => ({ value: String(n), label: t.minutes(n) }))

const graceChoice: Choice = { name: 'grace', label: t.grace, value: '', options: [{ value: '', label: t.graceDefault }, ...periods] }
const forceChoice: Choice = { name: 'force', label: t.force, hint: t.forceHint }

export const graceChoices: Choice[] = [graceChoice, { name: 'force_later', label: t.forceLater }]

/** stopChoices are for a stop or a restart, which leave a guest running after the timeout by default. */
export const stopChoices: Choice[] = [...graceChoices, forceChoice]

/** shutdownChoices are for a rollback, which force stops the guest after the timeout by default. */
export const shutdownChoices: Choice[] = [graceChoice, { name: 'no_force', label: t.noForce }, forceChoice]

/** shutdownOf returns the API's shutdown options for the choices of a dialog. */
export function shutdownOf({ force, grace, no_force, force_later }: Chosen) {
  return { force: !!force, grace_ns: Number(grace) * minuteNS || undefined, no_force: force_later ? false : !!no_force || undefined }
}

/** shutdownFlags returns the same choices as flags of a command. */
export function shutdownFlags({ force, grace, no_force, force_later }: Chosen): string[] {
  return [
    ...(force ? ['--force'] : []),
    ...(grace ? ['--grace', `${grace}m`] : []),
    ...(no_force ? ['--no-force'] : []),
    ...(force_later ? ['--no-force=false'] : []),
  ]
}
