import { Random } from '../../support/util/random.mjs'

/** The distributions that the simulation draws from. */
export class Dice extends Random {
  chance(probability: number): boolean {
    return probability > 0 && this.next() < probability
  }

  between(min: number, max: number): number {
    return min + this.next() * (max - min)
  }

  /** Every order of magnitude is equally likely. */
  logUniform(min: number, max: number): number {
    return min * (max / min) ** this.next()
  }

  pickWeighted<T extends string>(weights: Readonly<Record<T, number>>): T {
    const entries = Object.entries(weights) as [T, number][]
    let rest = this.next() * entries.reduce((sum, [, weight]) => sum + weight, 0)
    return (entries.find(([, weight]) => (rest -= weight) <= 0) as [T, number])[0]
  }

  subset<T>(items: readonly T[], probability: number): T[] {
    return items.filter(() => this.chance(probability))
  }
}
