# Prepares wine in the folder $work. The scripts of this folder read this file after toolchain.sh, in a network that has only loopback.

export WINEPREFIX=$work/wine WINEDEBUG=-all WINEDLLOVERRIDES="mscoree,mshtml=;winemenubuilder.exe=" LC_ALL=C.UTF-8
unset DISPLAY WAYLAND_DISPLAY

mkdir -p "$WINEPREFIX"
wineserver --persistent
wine wineboot --init 2>/dev/null
# Without a screen, wine needs this driver for the hidden window that notices the end of a session.
wine reg add 'HKCU\Software\Wine\Drivers' /v Graphics /d null /f >/dev/null
wineserver --kill
wineserver --wait
wineserver --persistent
# Wine's own services would otherwise inherit the output of the first command.
wine wineboot >/dev/null 2>&1

# Rust takes its random numbers from this library. Wine 8.0 lacks it.
library=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
[ -e "$library" ] || x86_64-w64-mingw32-gcc -shared -o "$library" -x c - -ladvapi32 <<'END'
#include <windows.h>
BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);
__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *data, SIZE_T len) { return SystemFunction036(data, (ULONG)len); }
END
