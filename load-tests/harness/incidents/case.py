"""What a case consists of."""
import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field

from harness.incidents.shop import Shop

Action = Callable[[Shop], object]


@dataclass
class Fault:
    # The postmortem that it is adapted from, if any.
    source: str
    # The truth. Spaces separate alternatives, and objects are KIND/NAME.
    objects: str
    categories: str
    inject: Action
    took_effect: Callable[[Shop], bool]
    # The objects whose change in Kubernetes is guilty, if any.
    changes: str = ''


@dataclass
class Case:
    name: str
    faults: list[Fault]
    # By workload, the module `rules` that it has from the start.
    rules: dict[str, str] = field(default_factory=dict)
    prepare: Action = lambda _: None
    # What a control does in place of a fault.
    activity: Action = lambda _: None
    # Whether the fault reaches other namespaces.
    alone: bool = False
    # Whether it runs over steady errors and a dependency that has always failed, with more traffic and for longer.
    noisy: bool = False

    @property
    def namespace(self) -> str:
        """Does not reveal the fault, and seeds the shop's random choices."""
        return 'shop-' + hashlib.sha256(f'incidents-1 {self.name}'.encode()).hexdigest()[-5:]

    @property
    def group(self) -> str:
        if len(self.faults) == 1:
            return 'change' if self.faults[0].changes else 'no change'
        return 'two faults' if self.faults else 'control'
