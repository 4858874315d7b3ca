"""generate.py SEED COUNT: print random expressions over record.json, as input for record.py."""
import random
import re
import sys

# A capital in angle brackets is replaced by one of its forms. The first list of each has no further values.
FORMS = {
    "N": ("n ¦ f ¦ neg ¦ one ¦ 0 ¦ 1 ¦ 2 ¦ 7 ¦ 100 ¦ 0.1 ¦ 1.50 ¦ 19.99 ¦ o.a ¦ l[1] ¦ lo[0].q ¦ number(t)",
          "<N> + <N> ¦ <N> - <N> ¦ <N> * <N> ¦ <N> / <N> ¦ <N> % <N> ¦ (<N>) ^ 2 ¦ -(<N>) ¦ abs(<N>) ¦ floor(<N>) ¦ ceil(<N>) ¦ round(<N>) ¦ round(<N>, 2) ¦ trunc(<N>, 1) ¦ "
          "sum(<L>) ¦ avg(<L>) ¦ min(<L>) ¦ max(<L>) ¦ median(<L>) ¦ mode(<L>) ¦ len(<S>) ¦ len(<L>) ¦ count(<L>, # > <N>) ¦ (<B> ? <N> : <N>) ¦ nul ?? <N> ¦ number(<S>) ¦ "
          "<D>.diff(<D>, <U>) ¦ <D>.diff(<T>) ¦ <D>.week() ¦ <D>.hour() ¦ <D>.quarter() ¦ date(<D>) ¦ time(<D>) ¦ dayOfYear(<D>) ¦ duration(<P>)"),
    "S": ("s ¦ t ¦ e ¦ sp ¦ eu ¦ csv ¦ ls[0] ¦ 'a' ¦ '1.50' ¦ ' true'",
          "<S> + <S> ¦ upper(<S>) ¦ lower(<S>) ¦ trim(<S>) ¦ string(<N>) ¦ string(<D>) ¦ type(<A>) ¦ split(<S>, <S>)[0] ¦ s[<N>] ¦ s[<N>:] ¦ eu[<N>] ¦ <D>.format('<F> <F>') ¦ <D>.format() ¦ "
          "<D>.offsetName() ¦ dateString(<D>) ¦ <S> + <D> ¦ keys(<O>)[0]"),
    "B": ("b ¦ no ¦ true",
          "<N> < <N> ¦ <N> >= <N> ¦ <A> == <A> ¦ <A> != <A> ¦ <B> and <B> ¦ <B> or <B> ¦ not (<B>) ¦ <A> in <L> ¦ <N> not in (<N>..<N>] ¦ <N> in ]1..5[ ¦ <S> in <O> ¦ contains(<S>, <S>) ¦ startsWith(<S>, <S>) ¦ "
          "bool(<A>) ¦ isNumeric(<A>) ¦ all(<L>, # > <N>) ¦ one(<L>, # == <N>) ¦ <D> > <T> ¦ <T> == <D> ¦ <D> <= <D> ¦ <D>.isSame(<D>, <U>) ¦ <D>.isBefore(<T>) ¦ <D>.isSameOrAfter(<T>, <U>) ¦ <D>.isLeapYear()"),
    "L": ("l ¦ el ¦ map(lo, #.q)", "[<N>, <N>] ¦ map(<L>, # * <N>) ¦ filter(<L>, # > <N>) ¦ flatten([<L>, <N>]) ¦ merge([<L>, <L>]) ¦ l[<N>:<N>] ¦ values(<O>) ¦ map([f..7), #)"),
    "O": ("o ¦ lo[0]", "{z: <A>, a: <A>} ¦ merge([<O>, <O>]) ¦ mergeDeep([<O>, {b: <O>}])"),
    "D": ("d(<T>) ¦ d(<T>, <Z>) ¦ d(1700000000123)", "<D>.add(<P>) ¦ <D>.sub(f, <U>) ¦ <D>.startOf(<U>) ¦ <D>.endOf(<U>) ¦ <D>.tz(<Z>) ¦ <D>.set(<U>, 7) ¦ d(<D>, <Z>)"),
    "A": ("nul ¦ absent ¦ <N> ¦ <S>", "<N> ¦ <N> ¦ <S> ¦ <S> ¦ <B> ¦ <B> ¦ <L> ¦ <O> ¦ <D>"),
    "T": ("bad ¦ '2021-01-30' ¦ '2025-3-9 2:30' ¦ '2025-03-29T23:30:00.25+01:00' ¦ '1969/07/20 20:17' ¦ '20220105T0405-0330' ¦ '2025-02' ¦ '2025-10-25 12:00:01.000002Z'", ""),
    "Z": ("'Europe/Paris' ¦ 'America/New_York' ¦ 'Asia/Kolkata' ¦ 'UTC'", ""),
    "U": ("'s' ¦ 'mins' ¦ 'hour' ¦ 'd' ¦ 'weeks' ¦ 'mo' ¦ 'q' ¦ 'year'", ""),
    "P": ("'1d' ¦ '1M 3d' ¦ '2 hrs 5min' ¦ '1y2w'", ""),
    "F": (" ¦ ".join("%" + f for f in [*"YCyqmbBhdeaAwuUWGgVjDxFvHkIlPpMSfRTXrZzc+s%", ".f", ".3f", "6f", ":z", "::z", "-d", "_m", "0e", "-H"]), ""),
}


def expand(kind, depth):
    leaves, others = FORMS[kind]
    form = random.choice((others if others and depth > 0 else leaves).split(" ¦ "))
    return re.sub("<([A-Z])>", lambda match: expand(match[1], depth - (kind != "A") * random.randint(1, 2)), form)


random.seed(sys.argv[1])
print(*dict.fromkeys(expand("A", random.randint(1, 3)) for _ in range(int(sys.argv[2]))), sep="\n")
