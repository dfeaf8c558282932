"""generate.py SEED COUNT: prints random Dockerfiles with their build arguments, one JSON object on each line."""

import json
import random
import sys

NAMES = ["A", "B", "C_1", "UNSET"]
PREDEFINED = ["TARGETARCH", "TARGETOS", "TARGETVARIANT", "BUILDARCH", "BUILDPLATFORM", "TARGETPLATFORM", "TARGETSTAGE"]
VALUES = ["1.2.3", "a-b-a", "ab", "a", "v1.22", "", "s0", "a.b_a.b"]
ODD_VALUES = ["a/b/c", "a*b", "a b", "#a", "a}b", "$A", "é"]
PATTERN_PIECES = ["*", "*", "?", ".", ".", "-", "a", "b", "1", "v", "amd64", "[ab]"]
PLATFORMS = ["linux/arm64", "$BUILDPLATFORM", "linux/$TARGETARCH", '"linux/amd64"', "linux/${TARGETARCH/amd64/arm64}"]


class Generator(random.Random):
    escape = "\\"

    def chance(self, probability):
        return self.random() < probability

    def several(self, make, most):
        return "".join(make() for _ in range(self.randint(1, most)))

    def word(self, depth=2):
        return self.several(lambda: self.piece(depth), 2)

    def piece(self, depth):
        kind = self.choices(["literal", "variable", "double", "single", "escaped"], [4, 8 * depth, depth, 0.5, 0.5])[0]
        if kind == "variable":
            return self.variable(depth - 1)
        if kind == "double":
            return f'"{self.word(depth - 1)}"'
        if kind == "single":
            return f"'{self.choice(VALUES + ODD_VALUES)}'"
        return self.escape + self.choice("a.$\"'\\}") if kind == "escaped" else self.choice(VALUES)

    def variable(self, depth):
        name = self.choice(PREDEFINED if self.chance(0.1) else ["1", "$", "#"] if self.chance(0.02) else NAMES)
        sign = self.choice(["", "", ":-", ":-", ":+", "-", "+", "#", "##", "%", "%", "%%", "/", "//"])
        if self.chance(0.03):
            sign = self.choice([":?", "?", ":#", "^^", ":1:"])
        if not sign:
            return self.choice([f"${name}", f"${{{name}}}"])
        if sign[0] not in "#%/":
            return f"${{{name}{sign}{self.word(depth)}}}"
        pattern = self.several(lambda: self.pattern_piece(depth), 3)
        return f"${{{name}{sign}{pattern}{'/' + self.word(depth) if sign[0] == '/' else ''}}}"

    def pattern_piece(self, depth):
        if self.chance(0.06):
            return self.escape + self.choice("*?/}\\.")
        return self.piece(depth) if self.chance(0.15) else self.choice(PATTERN_PIECES)

    def argument(self):
        name = self.choice(PREDEFINED if self.chance(0.03) else NAMES[:-1])
        return self.choices([name, f"{name}={self.choice(VALUES)}", f"{name}={self.word()}"], [1, 5, 3])[0]

    def source(self, stages):
        name = self.choice(["tools:2", "r.test/t", "scratch", *(f"{s}{n}" for n in range(stages) for s in "sS")])
        return self.choice([name, name, f'"{name}"', f"'{name[0]}'{self.escape}{name[1:]}"])

    def command(self, stages):
        source = self.source(stages)
        end = self.choice(["EOF", "'EOF'", '"EOF"', "-EOF", " EOF"])
        return self.choice([
            f"COPY --link --from={source} a b",
            f"copy --from={source} a b",
            f"COPY --from={self.choice(['', '+'])}0 a b" if stages else "COPY a b",
            f"RUN --mount=type=cache,target=/c --mount={self.choice(['from', 'FROM'])}={source},target=/t x",
            f"RUN --mount='target=/t,\"source=a, from=b\",from=first',from={source} x",
            f"RUN cat <<{end} >/f\nFROM in-document\n EOF\n{self.choice(['', 'COPY --from=inside a b'])}\nEOF",
            'RUN echo "a <<EOF b" --from=none',
            f"RUN echo {self.escape * 2}",
            f"ENV {self.argument()}=1",
            f"ARG {self.argument()}",
            f"ONBUILD COPY --from={source} a b" if self.chance(0.2) else "ONBUILD RUN x",
        ])  # fmt: skip

    def stage(self, index):
        platform = f"--platform={self.choice(PLATFORMS)} " if self.chance(0.1) else ""
        forms = [f"i:t{self.word()}", f"r.test/i:{self.word()}", self.word(), f"s{self.randint(0, 1)}"]
        image = self.choices(forms, [8, 2, 1, 1])[0]
        commands = [self.command(index) for _ in range(self.choice([0, 0, 1, 2]))]
        return [f"{self.choice(['FROM', 'from', '  FROM'])} {platform}{image} AS s{index}", *commands]

    def continued(self, line):
        if "\n" in line or not self.chance(0.15):
            return line
        at = self.randrange(1, len(line))
        between = self.choice(["\n", " \n", "\n# FROM comment\n", "\n\n", "\n  "])
        return line[:at] + self.escape + between + line[at:]

    def case(self):
        self.escape = "`" if self.chance(0.15) else "\\"
        before = self.choice(["", "", "", "# check=skip=all\n", "# other=1\n"])
        directives = f"{before}#{self.choice(['escape=', ' Escape = '])}`\n" if self.escape == "`" else before
        lines = [f"ARG {self.several(lambda: self.argument() + ' ', 2)}" for _ in range(self.randint(1, 4))]
        stages = self.randint(1, 2)
        lines += [line for index in range(stages) for line in self.stage(index)]
        lines = [self.continued(line) for line in lines]
        # BuildKit resolves only the stages that the last one needs.
        lines += ["COPY --from=s0 a b"] * (stages - 1)
        args = {name: self.choice(VALUES + ODD_VALUES) for name in [*NAMES, "TARGETOS"] if self.chance(0.08)}
        return {"text": directives + "\n".join(lines), "args": args}


generator = Generator(int(sys.argv[1]))
for _ in range(int(sys.argv[2])):
    print(json.dumps(generator.case()))
