"""The build backend of the source distribution, which an installer picks when no wheel fits the platform.

Without it, pip would only say "No matching distribution found", as it does for a misspelt name.
"""

import platform
import sys
from typing import NoReturn


def reject(*_arguments: object, **_options: object) -> NoReturn:
    """Ends the installation, and says why."""
    libc = " ".join(platform.libc_ver()).strip()
    system = f"{platform.system()} on {platform.machine()}" + (f" with {libc}" if libc else "")
    sys.exit(
        f"tinykv-server has no wheel for this platform ({system}), or wheels are turned off.\n"
        "It needs Linux on x86-64 or AArch64, with glibc 2.17 or later. Alpine, macOS and Windows are not supported.\n"
        "Use TinyKV's container image, or build TinyKV from its repository."
    )


get_requires_for_build_wheel = build_wheel = build_sdist = reject
